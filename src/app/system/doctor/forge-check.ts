// Reports whether the forge's token can read the repository, and whether its user may write to it.
import { toSafeLine } from '../../../core/escape-text.ts';
import type { Forge } from '../../../ports/forge.ts';
import { CheckFailure } from './check-result.ts';

export async function checkForge(forge: Forge, signal: AbortSignal): Promise<string> {
  const { user, canWrite } = await forge.checkAccess(signal);
  const account = user === null ? 'the token' : toSafeLine(user);
  if (canWrite === false)
    throw new CheckFailure(
      `${account} can read ${forge.repository}, but may not set commit statuses`,
      "give the token's user write access to the repository (the role Developer on GitLab)",
    );
  return `${account} can read the pull requests of ${forge.repository} on ${forge.kind}`;
}
