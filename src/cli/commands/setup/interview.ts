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
  /** A question changes it, and the change is dropped if the question throws. */
  readonly draft: Draft;
  /** Reports a test that has passed. */
  pass(subject: string, result: string): void;
  warn(message: string): void;
}

/** Copies the host keys that the user has already verified, unless an earlier run has. Returns the copy's path. */
export async function addKnownHosts({ answers, draft, host }: Interview, name: string): Promise<string> {
  const isNamed = answers.flag('known-hosts-file') !== undefined;
  if (!isNamed && (await host.readFile(draft.locate(name))) !== null) return draft.locate(name);
  const message = "File with the server's SSH host key";
  return draft.addFile(name, await answers.file('known-hosts-file', message, '~/.ssh/known_hosts'));
}
