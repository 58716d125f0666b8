// The shape of the tables that hold the wordings of other programs' errors, one table for each system. A wording is
// the last resort where a program gives no code. An error that matches none is shown as it came, without a cure.

export interface Wording {
  /** Has no `g` or `y` flag, with which a pattern would remember its position between calls. */
  readonly pattern: RegExp;
  /**
   * The programs and versions that were seen to print the wording, such as `Docker 26.1.5`. The suffix ` (source)`
   * marks a version in whose source it was read. The list is empty if no version is confirmed.
   */
  readonly seenIn: readonly string[];
}

/** Maps each meaning to the wordings that say it. Declare a table with `satisfies WordingTable` to keep its keys. */
export type WordingTable = Readonly<Record<string, readonly Wording[]>>;

export const wording = (pattern: RegExp, ...seenIn: readonly string[]): Wording => ({ pattern, seenIn });

/** Returns the match of the first of the wordings that the text contains. */
export function matchWording(wordings: readonly Wording[], text: string): RegExpExecArray | null {
  for (const { pattern } of wordings) {
    const match = pattern.exec(text);
    if (match) return match;
  }
  return null;
}

export const hasWording = (wordings: readonly Wording[], text: string): boolean =>
  matchWording(wordings, text) !== null;
