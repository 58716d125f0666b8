// Combines the sections of a pull request into its one comment and its one commit status.
import type { Fault } from '../../core/fault.ts';
import { code, joinBlocks, limitSize, text } from '../../core/markdown/markdown.ts';
import type { Section } from './section.ts';

export interface PullRequestReport extends Pick<Section, 'markdown' | 'state' | 'description' | 'outlivesClosing'> {
  readonly isEmpty: boolean;
  /** Whether nothing can change any more once the pull request is merged. */
  readonly isFinal: boolean;
}

/** Leaves room for the footer and the forge's marker. */
const RESERVED_BYTES = 500;
/** These faults are caused by the pull request's content, so only a new commit helps. */
const CONTENT_FAULTS: ReadonlySet<string> = new Set(['GIT_TOO_LARGE', 'GIT_REFUSED', 'TREE_REFUSED']);

export const isContentFault = (fault: Fault): boolean => CONTENT_FAULTS.has(fault.code);

/** The worst state wins, and only the sections in that state contribute to the description. */
export function mergeSections(sections: readonly Section[]): Section {
  const hasState = (state: Section['state']): boolean => sections.some((section) => section.state === state);
  const state = hasState('failure') ? 'failure' : hasState('pending') ? 'pending' : 'success';
  return {
    state,
    markdown: joinBlocks(sections.map(({ markdown }) => markdown)),
    description: sections.flatMap((section) => (section.state === state ? section.description : [])).join('; '),
    isProvisional: hasState('pending') || sections.some(({ isProvisional }) => isProvisional),
    outlivesClosing: sections.some(({ outlivesClosing }) => outlivesClosing),
    unmergedRequests: sections.flatMap(({ unmergedRequests = [] }) => unmergedRequests),
  };
}

export function composeReport(
  sections: readonly Section[],
  options: { readonly head: string; readonly maxBytes: number; readonly redact: (text: string) => string },
): PullRequestReport {
  const { head, maxBytes, redact } = options;
  const { state, description, isProvisional, outlivesClosing = false } = mergeSections(sections);
  // Each section has its own share, so that a long plan cannot push a request out of the comment.
  const share = Math.floor((maxBytes - RESERVED_BYTES) / Math.max(1, sections.length));
  const isEmpty = sections.length === 0;
  return {
    state,
    isEmpty,
    isFinal: !isProvisional,
    outlivesClosing,
    description: isEmpty ? 'Nothing to deploy or approve' : redact(description).replaceAll(/\s+/g, ' '),
    markdown: joinBlocks([
      ...sections.map(({ markdown }) => limitSize(redact(markdown), share)),
      isEmpty ? 'This pull request changes no stack, request or policy.' : null,
      `*Windlass keeps this comment up to date. It describes commit ${code(head.slice(0, 12))}.*`,
    ]),
  };
}

/**
 * Turns a fault into a section of the comment. Unless the pull request's content caused the fault, only its code is
 * shown: the message can name the host's paths, and can differ at every attempt.
 */
export function describeFault(fault: Fault, redact: (text: string) => string): Section {
  if (isContentFault(fault))
    return {
      markdown: `### Cannot read this pull request\n\n${text(redact(fault.message))}`,
      state: 'failure',
      description: `Cannot read this pull request (${fault.code})`,
    };
  return {
    markdown: `### Incomplete report\n\nThe controller got ${code(fault.code)} and will retry. Its log has the details.`,
    state: 'pending',
    description: `The report is incomplete (${fault.code})`,
    outlivesClosing: true,
    isIncomplete: true,
  };
}

export function describeRefusedMerge(reason: string): Section {
  return {
    markdown: `### Merged, but not in effect\n\nThe controller refuses the branch: ${text(reason)}`,
    state: 'failure',
    description: 'Merged, but the controller refuses the branch',
    isProvisional: true,
  };
}
