// Restores a restic snapshot into a new volume or folder. The helper container has nothing else mounted and may create
// no device, so no name or link in a snapshot can reach beyond the target. The target is removed unless it reads back
// as the snapshot says, apart from extended attributes.

import { planOwnerShifts } from '../../../core/archive/owner-shift.ts';
import { toResticIncludes } from '../../../core/archive/payload-part.ts';
import { awaitAll } from '../../../core/async/concurrency.ts';
import { Fault, getErrorMessage, ignoreCodes } from '../../../core/fault.ts';
import type { UnknownMap } from '../../../core/json.ts';
import { matchWording, type Wording } from '../../../core/wording.ts';
import type { PayloadTarget, PayloadWritten, WritePayloadOptions } from '../../../ports/payloads.ts';
import { type StoredTree, TREE_ROOT } from '../../../ports/trees.ts';
import { needsAdmin } from '../../payload/attribute-comparison.ts';
import { isNoSpaceMessage, payloadNoSpaceFault } from '../../payload/tar-command.ts';
import { WRITE_CAPABILITIES } from '../../payload/transports/helper-container.ts';
import {
  describePayloadLocation,
  getPayloadHostPath,
  type PayloadLocation,
} from '../../payload/transports/transport.ts';
import {
  assertRoomForAttributes,
  fillNewTarget,
  listLosses,
  notEmptyFault,
  type TargetAccess,
} from '../../payload/write-payload.ts';
import { RESTIC_WORDINGS } from '../restic-wordings.ts';
import { listLostAttributes, readSnapshotAttributes } from './lost-attributes.ts';
import { openForRestore } from './node-files.ts';
import { narrowSnapshot } from './partial-snapshot.ts';
import { escapeResticPattern } from './restic-excludes.ts';
import { describeFailure, ResticHelper, type ResticNode, type ResticResult } from './restic-helper.ts';
import { type PlaceScan, scanPlace } from './scan-place.ts';

const CLEAR_TIMEOUT_MS = 6 * 3_600_000;
const MAX_REFUSED_NAMES = 200;
const MAX_ATTRIBUTE_PASSES = 16;
const CAPABILITY = 'security.capability';

interface Restored {
  readonly scan: PlaceScan;
  readonly hasAttributes: boolean;
  readonly lostAttributes: readonly string[];
}

/** One run of `restic restore`. */
interface Pass extends ResticResult {
  readonly hasAttributeErrors: boolean;
  readonly refusedNames: ReadonlySet<string>;
}

export function restoreTree(
  node: ResticNode,
  access: TargetAccess,
  tree: StoredTree,
  target: PayloadTarget,
  options: WritePayloadOptions,
): Promise<PayloadWritten> {
  const { signal, expected } = options;
  return fillNewTarget(access, target, options, async (location) => {
    const restore = new TreeRestore(node, access, location, tree, options);
    const { scan, hasAttributes, lostAttributes } = await restore.run();
    const shifts = planOwnerShifts(scan.owners, expected.ownerBase ?? null, await access.findOwnerBase());
    if (shifts.length > 0) await access.shiftOwners(location, shifts, signal);
    const shiftLosses = shifts.length > 0 ? listLosses({ setuid: scan.hasSetuid, attributes: hasAttributes }) : [];
    return { way: 'helper-container', notRestored: [...lostAttributes, ...shiftLosses] };
  });
}

class TreeRestore {
  readonly #node: ResticNode;
  readonly #access: TargetAccess;
  readonly #location: PayloadLocation;
  #tree: StoredTree;
  #options: WritePayloadOptions;
  #helper: ResticHelper | null = null;
  #needsAdmin = false;

  constructor(
    node: ResticNode,
    access: TargetAccess,
    location: PayloadLocation,
    tree: StoredTree,
    options: WritePayloadOptions,
  ) {
    this.#node = node;
    this.#access = access;
    this.#location = location;
    this.#tree = tree;
    this.#options = options;
  }

  async run(): Promise<Restored> {
    let [hasWritten, hasFailed] = [false, false];
    try {
      await awaitAll([this.#openEmptyTarget(), this.#narrow()]);
      this.#options.assertOwnership?.();
      hasWritten = true;
      return await this.#fill();
    } catch (error) {
      hasFailed = true;
      if (hasWritten) await this.#clear();
      throw error;
    } finally {
      await this.#helper?.remove(hasFailed);
    }
  }

  async #openEmptyTarget(): Promise<void> {
    const { signal } = this.#options;
    const helper = await this.#openHelper(signal);
    await helper.read(['find', TREE_ROOT, '-mindepth', '1', '-print', '-quit'], { signal }, () => {
      throw notEmptyFault(this.#location);
    });
  }

  /** If a folder is too large for this process to read, or damaged, restic selects the part or reports the damage. */
  async #narrow(): Promise<void> {
    const { part, ...options } = this.#options;
    const narrowed =
      part && (await narrowSnapshot(this.#tree, part, options.signal).catch(ignoreCodes('ARCHIVE_DAMAGED')));
    if (narrowed) [this.#tree, this.#options] = [narrowed, options];
  }

  /** Starts a new helper container. The previous one is removed first, which ends its programs. */
  async #openHelper(signal: AbortSignal): Promise<ResticHelper> {
    await this.#helper?.remove(false);
    this.#helper = null;
    const capabilities = this.#needsAdmin ? [...WRITE_CAPABILITIES, 'SYS_ADMIN'] : WRITE_CAPABILITIES;
    const helper = await ResticHelper.open(
      this.#node,
      { location: this.#location, access: 'write', capabilities },
      signal,
    );
    if ('obstacle' in helper)
      throw new Fault(
        'PAYLOAD_NO_WAY',
        `cannot restore ${describePayloadLocation(this.#location)}: ${helper.obstacle}`,
        {
          data: { needsRestic: true },
        },
      );
    this.#helper = helper;
    return helper;
  }

  async #fill(): Promise<Restored> {
    const { signal } = this.#options;
    let pass = await this.#restore(['--verify']);
    // restic verifies nothing after an error. The last pass compares every file with the snapshot, and keeps intact ones.
    if (pass.errors.length === 0 && pass.hasAttributeErrors)
      pass = await this.#restore(['--verify', ...(await this.#setAttributes(pass))], true);
    const helper = this.#helper!;
    if (pass.exitCode !== 0 || !pass.summary?.['total_files']) throw this.#explain(pass, helper);
    const [scan, attributes] = await awaitAll([
      scanPlace(helper, { signal, exclude: [] }),
      this.#compareAttributes(helper),
      helper.sync({ signal }),
    ]);
    // A device node can appear even without the capability: anyone may create 0:0, which marks a deleted file in
    // overlayfs.
    if (scan.firstDevice !== null) throw deviceFault(scan.firstDevice);
    if (attributes.lostAttributes.length > 0) await assertRoomForAttributes(this.#access, this.#location, signal);
    return { scan, ...attributes };
  }

  /**
   * Sets the attributes that the target accepts, in passes that read no contents, and returns the flags with which
   * restic meets no refusal. restic gives up on a file's attributes at the first one that is refused. So each refused
   * name is tried alone, and then left out, which keeps it on the files that took it.
   */
  async #setAttributes(first: Pass): Promise<readonly string[]> {
    const run = (flags: readonly string[]): Promise<Pass> => this.#restore(['--overwrite=if-changed', ...flags]);
    const toFlag = (verb: string, name: string): string => `--${verb}-xattr=${escapeResticPattern(name)}`;
    const refused = new Set<string>();
    const excludeRefused = (): string[] => [...refused].map((name) => toFlag('exclude', name));
    let pass = first;
    for (let count = 0; pass.hasAttributeErrors && count < MAX_ATTRIBUTE_PASSES; count++) {
      const names = [...pass.refusedNames].filter((name) => !refused.has(name));
      if (names.length === 0 || refused.size + names.length > MAX_REFUSED_NAMES) break;
      if (!this.#needsAdmin && names.some(needsAdmin)) {
        // Only a snapshot that was restored without any other error gets a container with SYS_ADMIN.
        this.#needsAdmin = true;
        await this.#openHelper(this.#options.signal);
      } else {
        if (names.length > 1 && names.length <= MAX_ATTRIBUTE_PASSES)
          for (const name of names) await run([toFlag('include', name)]);
        for (const name of names) refused.add(name);
      }
      pass = await run(excludeRefused());
    }
    if (!pass.hasAttributeErrors) return excludeRefused();
    // Each pass sets the owners, which removes the file capabilities. All other attributes stay as they are.
    const hasCapabilities = !refused.has(CAPABILITY) && !pass.refusedNames.has(CAPABILITY);
    return [hasCapabilities ? toFlag('include', CAPABILITY) : '--exclude-xattr=*'];
  }

  /** The contents are verified by now, so a comparison that fails does not fail the restore. */
  async #compareAttributes(helper: ResticHelper): Promise<Omit<Restored, 'scan'>> {
    const { signal } = this.#options;
    try {
      const expected = await readSnapshotAttributes(this.#tree, signal);
      return { hasAttributes: !expected.isEmpty, lostAttributes: await listLostAttributes(helper, expected, signal) };
    } catch (error) {
      if (signal.aborted) throw error;
      const loss = `possibly extended attributes, which could not be compared: ${getErrorMessage(error)}`;
      return { hasAttributes: false, lostAttributes: [loss] };
    }
  }

  /** Unless `isLast` is set, an error about an attribute is not among the `errors` of the result. */
  async #restore(flags: readonly string[], isLast = false): Promise<Pass> {
    const { signal, part, expected, onProgress } = this.#options;
    // The root folder is always included, so that it gets its owner and mode even if a partial restore selects nothing
    // in it.
    const inRoot = (pattern: string): string => pattern.replace(/^!?/, `$&${TREE_ROOT}`);
    const includes = [TREE_ROOT, ...(part ? ['!/*', ...toResticIncludes(part)].map(inRoot) : [])];
    const args = [
      ...['restore', this.#tree.snapshot, '--no-lock', '--target=/', '--sparse', ...flags],
      ...includes.map((pattern) => `--include=${pattern}`),
    ];
    const onReport = ({ message_type: type, percent_done: share }: UnknownMap): void =>
      onProgress?.(
        type === 'summary' ? 'verifying' : 'writing',
        Math.round((Number(share) || 0) * expected.plainBytes),
      );
    const refusedNames = new Set<string>();
    let hasAttributeErrors = false;
    const isHarmless = (message: string, item: string): boolean => {
      const rest = matchWording(RESTIC_WORDINGS.attributeError, message)?.[1];
      if (isLast || rest === undefined) return false;
      hasAttributeErrors = true;
      const name = findRefusedName(rest, item);
      if (name !== undefined && refusedNames.size <= MAX_REFUSED_NAMES) refusedNames.add(name);
      return true;
    };
    const files = openForRestore(this.#tree.files);
    const result = await this.#helper!.runRestic(args, { signal, files, onReport, isHarmless });
    return { ...result, hasAttributeErrors, refusedNames };
  }

  #explain(result: ResticResult, { displayName }: ResticHelper): Fault {
    const { exitCode, errors, exitMessage } = result;
    const data = { exitCode, complaints: errors };
    const findError = (wordings: readonly Wording[]): RegExpExecArray | undefined =>
      [...errors, exitMessage].map((error) => matchWording(wordings, error)).find((match) => match !== null);
    const device = findError(RESTIC_WORDINGS.refusedDevice)?.[1];
    if (device !== undefined) return deviceFault(device);
    const noSpace = [...errors, exitMessage].find(isNoSpaceMessage);
    if (noSpace !== undefined)
      return payloadNoSpaceFault({ displayName, folder: getPayloadHostPath(this.#location) }, noSpace, data);
    const reason = describeFailure(result);
    if (findError(RESTIC_WORDINGS.unsafeEntry))
      return new Fault('PAYLOAD_HOSTILE', `the archive contains an unsafe entry: ${reason}`, { data });
    if (findError(RESTIC_WORDINGS.damagedBlob))
      return new Fault('ARCHIVE_DAMAGED', `${this.#tree.files.url} has damaged data: ${reason}`, { data });
    if (findError(RESTIC_WORDINGS.restoredWrong))
      return new Fault(
        'PAYLOAD_UNVERIFIED',
        `verification failed: the data restored to ${displayName} differs from the archive`,
        { data },
      );
    return new Fault('PAYLOAD_FAILED', `cannot write ${displayName}: ${reason}`, { data });
  }

  /**
   * Empties the target after a failed restore. Removing the target may not be enough: data on a device or in another
   * volume driver outlives its volume, and this process may not be allowed to delete what the helper wrote into a
   * folder. Errors are ignored here, because the caller removes the target next.
   */
  async #clear(): Promise<void> {
    if (this.#location.kind === 'volume' && this.#location.isAtMountpoint) return;
    const signal = AbortSignal.timeout(CLEAR_TIMEOUT_MS);
    try {
      this.#options.assertOwnership?.();
      const helper = await this.#openHelper(signal);
      await helper.read(['find', TREE_ROOT, '-mindepth', '1', '-delete', '-printf', '.'], { signal }, () => {});
    } catch {}
  }
}

/** restic's error reads `xattr.LSet PATH NAME: REASON`, and its `item` is that path. `rest` starts at PATH. */
function findRefusedName(rest: string, item: string): string | undefined {
  return rest.startsWith(`${item} `) ? /^(.+): [^:]+$/s.exec(rest.slice(item.length + 1))?.[1] : undefined;
}

function deviceFault(name: string): Fault {
  const path = JSON.stringify(name.slice(0, 200)).slice(1, -1);
  return new Fault('PAYLOAD_HOSTILE', `the archive contains an unsafe entry: ${path} is a device node`, {
    data: { rule: 'ENTRY_DEVICE', path },
  });
}
