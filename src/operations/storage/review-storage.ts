// Collects what the start check needs to know about a change of storage: the data that it leaves behind, apart from the
// data that the operator has copied to its new place.

import type { LeftBehind } from '../../core/storage/record.ts';
import type { StorageReview } from '../../core/storage/review.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { type Confirmation, reviewCopies } from './copied-data.ts';
import { holdsData } from './inspect-location.ts';
import { getReplacementState, reviewDeploy, toLeftBehind } from './review-deploy.ts';

/** Only the deploy itself passes a `confirmation`. */
export async function reviewStorage(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  confirmation?: Confirmation,
): Promise<StorageReview> {
  const review = await reviewDeploy(deps, evaluated);
  const { copied, unchecked, doubts } = await reviewCopies(deps, evaluated, review.findings, confirmation);
  const findings = review.findings.filter((finding) => !copied.includes(finding));
  const remark = (data: LeftBehind, remarks: readonly string[]): LeftBehind => ({
    ...data,
    message: deps.redact([data.message, ...remarks].join('; ')),
  });
  const leftBehind = [
    ...findings
      .filter(({ contents }) => holdsData(contents))
      .map((finding) =>
        remark(toLeftBehind(deps, evaluated, finding, getReplacementState(evaluated, finding)), doubts),
      ),
    ...unchecked.map((finding) =>
      remark(toLeftBehind(deps, evaluated, finding), ['only the deploy can tell whether that is a complete copy']),
    ),
  ];
  const locations = copied.map(({ use }) => use.location);
  return { ...review, findings, leftBehind, copied: locations, doubts, isConfirmed: confirmation !== undefined };
}
