// Lists the sections of a pull request's comment, in their order.
import { describePolicySection } from '../../operations/pull-requests/policy-section.ts';
import { createRehearsalSection, type RehearsalRunner } from '../../operations/pull-requests/rehearsal-section.ts';
import { createRequestSection } from '../../operations/pull-requests/request-section.ts';
import type { SectionProvider } from '../../operations/pull-requests/section.ts';
import { createSpecSection } from '../../operations/pull-requests/spec-section.ts';

/** Called once per controller, so a provider may keep a cache. */
export function createSectionProviders(rehearsals: RehearsalRunner | null): readonly SectionProvider[] {
  const rehearse = rehearsals && createRehearsalSection(rehearsals);
  return [
    createRequestSection(),
    describePolicySection,
    createSpecSection(),
    // A pull request in a merge queue has had its rehearsal, and a second one could outlast the queue's time limit.
    async (input) => (rehearse && !input.isQueued ? rehearse(input) : null),
  ];
}
