// The holds that restore and move requests put on stacks.
import type { Hold } from '../../core/state/applied.ts';

const createHold = (because: Hold['because'] & string, reason: string, sinceMs: number): Hold => ({
  kind: 'held',
  reason,
  sinceMs,
  untilMs: 0,
  service: '',
  because,
});

/** The hold that a finished restore puts on its stack. */
export const createRestoredHold = (archive: string, sinceMs: number): Hold =>
  createHold('restored', `restored from archive ${archive.slice(0, 12)}`, sinceMs);

/**
 * Whether the hold protects a restored stack from being redeployed from git. It has no effect on an undeclared stack.
 */
export const isRestoredHold = ({ because }: Hold): boolean => because === 'restored';

/** The hold that keeps a stack from starting with empty volumes after its restore did not happen. */
export const createUnrestoredHold = (request: string, stack: string, sinceMs: number): Hold =>
  createHold(
    'unrestored',
    `request ${request} did not restore the stack from its archive; make a new request, or run \`windlass resume ${stack}\` to deploy it without that data`,
    sinceMs,
  );

/** The hold that keeps a stack from starting with empty volumes after its data was lost with its host. */
export const createLostHold = (
  stack: string,
  archive: { readonly id: string; readonly stack: string } | undefined,
  sinceMs: number,
): Hold =>
  createHold(
    'unrestored',
    archive === undefined
      ? `its data was lost with its host, and it has no archive; run \`windlass resume ${stack}\` to deploy it empty`
      : `its data is only in an archive; run the request that bootstrap printed, or \`windlass request recover --stacks ${stack} --archive ${archive.id}${archive.stack === stack ? '' : ` --from ${stack}=${archive.stack}:${archive.id}`} --push\``,
    sinceMs,
  );

/** The hold that keeps a stack from starting on the mixed data that a restore may have left on a lost node. */
export const createGivenUpHold = (restore: string, stack: string, sinceMs: number): Hold =>
  createHold(
    'unrestored',
    `restore ${restore} was given up while it replaced the data or secrets; restore an archive, or check them and run \`windlass resume ${stack}\``,
    sinceMs,
  );

export const isUnrestoredHold = ({ because }: Hold): boolean => because === 'unrestored';

/** The hold that a move puts on the stack's old name. */
export const createMovingHold = (target: string, request: string, sinceMs: number): Hold =>
  createHold('moved', `request ${request} is moving the stack to ${target}`, sinceMs);

export const createMovedHold = (target: string, help: string, sinceMs: number): Hold =>
  createHold('moved', `the stack was moved to ${target}${help === '' ? '' : `: ${help}`}`, sinceMs);

export const isMovedHold = ({ because }: Hold): boolean => because === 'moved';

/** Whether the hold stays while git does not declare the stack, in case git declares it again. */
export const outlastsDeclaration = (hold: Hold): boolean => isUnrestoredHold(hold) || hold.replacedBy !== undefined;
