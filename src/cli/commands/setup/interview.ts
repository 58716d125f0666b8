// What the questions of `windlass setup` share.
import type { Clone } from '../../../app/clone/clone-service.ts';
import type { SetupHost } from '../../../app/setup/setup-host.ts';
import type { Draft } from '../../../core/setup/draft.ts';
import type { Answers } from './answers.ts';

export interface Interview {
  readonly host: SetupHost;
  readonly answers: Answers;
  /** Null outside a checkout. */
  readonly clone: Clone | null;
  /** The shell's variables. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The settings and files that setup will write. A question's changes to them are dropped if the question throws. */
  readonly draft: Draft;
  /** Reports a test that has passed. */
  pass(subject: string, result: string): void;
  warn(message: string): void;
}

export const KNOWN_HOSTS = '~/.ssh/known_hosts';

/**
 * Copies the host keys that the user has already verified, and returns the copy's path. With `keepsCopy`, which is for
 * a server that has not changed, the copy of an earlier run stays.
 */
export async function addKnownHosts(
  { answers, draft, host }: Interview,
  name: string,
  keepsCopy = true,
): Promise<string> {
  if (answers.assumes('known-hosts-file')) {
    if (keepsCopy && (await host.readFile(draft.locate(name))) !== null) return draft.locate(name);
    if ((await host.readFile(answers.resolve(KNOWN_HOSTS)))?.trim())
      return draft.addFile(name, await answers.read(KNOWN_HOSTS));
    if ((await host.readFile(draft.locate(name))) !== null) return draft.locate(name);
  }
  return draft.addFile(
    name,
    await answers.file('known-hosts-file', "File with the server's SSH host key", KNOWN_HOSTS),
  );
}

/** Whether a question has changed a setting or credential since the draft `before`. Only a change needs a test. */
export async function hasChanged({ draft, host }: Interview, before: Draft): Promise<boolean> {
  for (const [path, content] of draft.files)
    if (!before.files.has(path) && (await host.readFile(path))?.trim() !== content.trim()) return true;
  return draft.text !== before.text;
}
