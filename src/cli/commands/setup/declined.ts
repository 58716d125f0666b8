// Remembers the questions of `windlass setup` that were answered with `none`. The settings show no trace of such an
// answer, so a later run would ask again.
import type { Interview } from './interview.ts';

/** The file beside windlass.yaml that lists the declined questions, with the name of one flag on each line. */
export const DECLINED_FILE = 'setup-declined';

async function listDeclined({ host, draft }: Interview): Promise<readonly string[]> {
  const path = draft.locate(DECLINED_FILE);
  return (draft.files.get(path) ?? (await host.readFile(path)) ?? '').split(/\s+/).filter(Boolean);
}

/** Whether the question was answered with `none` before. That answer is ignored if its flag is passed now. */
export const wasDeclined = async (interview: Interview, flag: string): Promise<boolean> =>
  !interview.answers.hasAny([flag]) && (await listDeclined(interview)).includes(flag);

/** Records the answer `none`, unless it is only the default of a run that could not ask. */
export async function decline(interview: Interview, flag: string): Promise<void> {
  const { answers, draft } = interview;
  if (answers.canAsk || answers.hasAny([flag]))
    draft.addFile(DECLINED_FILE, [...new Set([...(await listDeclined(interview)), flag])].join('\n'));
}
