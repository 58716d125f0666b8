// Tells the signers which secrets a request takes back, and holds a restore to what they have signed.
import type { Manifest } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { quoteWord } from '../../core/request/commands.ts';
import { getRequestTarget, type Request, type Restore } from '../../core/spec/kinds/request.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { stripGenerationPrefix } from '../../state/data-generations.ts';
import type { RestoreRequest } from '../../state/records/restore-plan.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { isPathPayload, toTreePath } from '../restore/plan/archived-paths.ts';
import { describeRequestRotations } from '../restore/recover/member-request.ts';
import {
  compareSecrets,
  listChangedFiles,
  listHostFiles,
  listSecretNames,
  listWaitingNames,
  nameHostFile,
} from '../restore/rotated-secrets.ts';

export interface SecretsReview {
  /** The warnings for the signers. They contain no value. */
  readonly lines: readonly string[];
  /** The names whose archived values come back. Absent unless the request is a whole restore that has secrets. */
  readonly returning?: readonly string[];
}

const formatFlags = (flag: string, names: readonly string[]): string =>
  names.map((name) => `--${flag} ${quoteWord(name)}`).join(' ');

/** Throws USAGE if the request keeps a secret that cannot be kept. */
export async function reviewRequestSecrets(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<SecretsReview> {
  if (request.kind === 'Recover') return { lines: await describeRequestRotations(ctx, request, signal) };
  if (request.kind !== 'Restore') return { lines: [] };
  const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, request.archive);
  const target = getRequestTarget(request);
  const { rotated, removed } = await compareSecrets(ctx.deps, manifest, target, signal);
  const applied = ctx.deps.store.applied(target);
  // Deleting a file revokes it too. A stack that still runs from an archive needs no files on the host.
  const readsHost = applied !== null && !ctx.deps.source.variant(applied.revision);
  const files = await listChangedFiles(ctx, manifest, target, signal, readsHost);
  // A new stack has no secrets yet, so none of them can have been revoked.
  const revoked = target === manifest.stack || applied ? removed : [];
  const differing = [...rotated, ...revoked, ...files.map(({ name }) => name)];
  const keepable = listKeepable(manifest).filter((name) => !removed.includes(name));
  assertKeepable(request, keepable);

  const shared = rotated.filter((key) => isBoundToSharedScope(manifest, key));
  const staying = differing.filter(
    (name) => request.only || shared.includes(name) || request.keepSecrets?.includes(name),
  );
  const returning = differing.filter((name) => !staying.includes(name));
  const describe = (names: readonly string[]): string =>
    names.map((name) => files.find((file) => file.name === name)?.label ?? name).join('; ');
  const lines: string[] = [];
  if (returning.length > 0) {
    const flags = formatFlags(
      'keep-secret',
      returning.filter((name) => keepable.includes(name)),
    );
    const help = flags && `. To keep today's, request the restore with ${flags}`;
    lines.push(
      `these secrets differ from the archive, and get their archived values back: ${describe(returning)}${help}`,
    );
  }
  const changing = (await listWaitingNames(ctx.deps, manifest, signal)).filter((name) => returning.includes(name));
  if (changing.length > 0)
    lines.push(
      `the archive was made during a change of ${changing.join(', ')}: keep today's if the data already had the new value, as with a password that was first set in the database`,
    );
  const cure = request.only ? '. A restore without --only brings them back' : '';
  if (staying.length > 0)
    lines.push(
      `these secrets keep today's values, although the archived data ran with others and may need them: ${describe(staying)}${cure}`,
    );
  const hasSecrets = keepable.length > 0 || returning.length > 0;
  return request.only || !hasSecrets ? { lines } : { lines, returning };
}

/** A reference that names another scope does not read the copy that a restore puts into the stack's own scope. */
const isBoundToSharedScope = ({ stack, vault, vars }: Manifest, name: string): boolean =>
  vault.keys.some(({ key }) => key === name) &&
  vault.keys.every(
    ({ scope, key }) =>
      key !== name ||
      (scope !== `stack/${stack}` &&
        Object.values(vars).some((value) => value.kind === 'ref' && value.ref === `ref+vault://${scope}/${key}`)),
  );

/** A host file inside a restored folder is a part of that folder's data, so it cannot stay. */
function listKeepable(manifest: Manifest): readonly string[] {
  const folders = manifest.payloads.filter(isPathPayload).map((payload) => stripGenerationPrefix(toTreePath(payload)));
  const files = listHostFiles(manifest).filter(
    ({ path }) => !folders.some((folder) => folder === '.' || isWithin(path, folder)),
  );
  return [...listSecretNames(manifest), ...files.map(({ path }) => nameHostFile(path))];
}

function assertKeepable({ keepSecrets = [], archivedSecrets = [] }: Restore, keepable: readonly string[]): void {
  for (const name of keepSecrets) {
    if (archivedSecrets.includes(name))
      throw new Fault(
        'USAGE',
        `the secret ${name} cannot both keep today's value and get its archived one; name it once`,
      );
    if (!keepable.includes(name))
      throw new Fault(
        'USAGE',
        `cannot keep today's value of ${name}; this restore can keep ${formatNameList(keepable) || 'no secret'}`,
      );
  }
}

/**
 * Chooses the values of a whole restore. A string says why the request must wait. A secret that changes after this, and
 * that the request does not name, keeps its new value. A request with neither list gets every archived value.
 */
export async function chooseRestoredSecrets(
  ctx: OperationContext,
  request: Restore,
  signal: AbortSignal,
): Promise<Pick<RestoreRequest, 'currentSecrets'> | string> {
  const { archivedSecrets, keepSecrets } = request;
  if (!archivedSecrets && !keepSecrets) return {};
  const { returning = [] } = await reviewRequestSecrets(ctx, request, signal);
  const unsigned = returning.filter((name) => archivedSecrets?.includes(name) === false);
  if (unsigned.length > 0)
    return `${unsigned.join(', ')} changed after the request was made, and would go back unannounced: withdraw the request, and make a new one with ${formatFlags('archived-secret', unsigned)}, or with --keep-secret instead`;
  return { currentSecrets: { owner: getRequestTarget(request), except: archivedSecrets ?? returning } };
}
