// What a reviewer must know about a stack besides its container changes. It is printed as JSON and contains no secrets.
import type { FieldChange } from '../diff/change.ts';

export const RISK_LABELS = {
  held: 'held',
  data: 'data left behind',
  hold: 'ends a hold',
  rollback: 'ends a rollback',
  'unsafe-rollback': 'unsafe rollback',
  backup: 'less backup coverage',
  access: 'new access to the host',
} as const;

export interface Risk {
  readonly kind: keyof typeof RISK_LABELS;
  readonly summary: string;
}

export interface StackReview {
  readonly risks: readonly Risk[];
  /** The changes to hooks, jobs, backups, windows and policies, by their keys in stack.yaml. */
  readonly settings: readonly FieldChange[];
}

export const toRisks = (kind: Risk['kind'], summaries: readonly string[]): readonly Risk[] =>
  [...new Set(summaries)].map((summary) => ({ kind, summary }));

/** Lists the risks of all stacks, the most harmful kind first. */
export const sortRisks = (
  reviews: readonly { readonly name: string; readonly risks?: readonly Risk[] | undefined }[],
): readonly (Risk & { readonly stack: string })[] =>
  Object.keys(RISK_LABELS).flatMap((kind) =>
    reviews
      .toSorted((a, b) => (a.name < b.name ? -1 : 1))
      .flatMap(({ name, risks = [] }) => risks.flatMap((risk) => (risk.kind === kind ? { ...risk, stack: name } : []))),
  );
