// Restores a restic snapshot into a new volume or folder. The helper container has nothing else mounted and may create
// no device, so no name or link in a snapshot can reach beyond the target. The target is removed unless it reads back
// as the snapshot says.
import { planOwnerShifts } from '../../../core/archive/owner-shift.ts';
import { toResticIncludes } from '../../../core/archive/payload-part.ts';
import { awaitAll } from '../../../core/async/concurrency.ts';
import { Fault } from '../../../core/fault.ts';
import type { UnknownMap } from '../../../core/json.ts';
import type { PayloadTarget, PayloadWritten, WritePayloadOptions } from '../../../ports/payloads.ts';
import { type StoredTree, TREE_ROOT } from '../../../ports/trees.ts';
import { isNoSpaceMessage, payloadNoSpaceFault } from '../../payload/tar-command.ts';
import { WRITE_CAPABILITIES } from '../../payload/transports/helper-container.ts';
import {
  describePayloadLocation,
  getPayloadHostPath,
  type PayloadLocation,
} from '../../payload/transports/transport.ts';
import { fillNewTarget, notEmptyFault, SETUID_LOSS, type TargetAccess } from '../../payload/write-payload.ts';
import { openForRestore } from './node-files.ts';
import { describeFailure, ResticHelper, type ResticNode, type ResticResult } from './restic-helper.ts';
import { type PlaceScan, scanPlace } from './scan-place.ts';

const CLEAR_TIMEOUT_MS = 6 * 3_600_000;
/** Only SYS_ADMIN may set these attributes. */
const TRUSTED_REFUSED = /^xattr\.LSet .* trusted\.\S+: operation not permitted$/s;
/** The file system gives new files these attributes, and restic tries to remove them if the snapshot lacks them. */
const REMOVAL_REFUSED = /^xattr\.LRemove .* (security\.selinux|system\.nfs4_\w{1,4}): [^:]+$/s;

export function restoreTree(
  node: ResticNode,
  access: TargetAccess,
  tree: StoredTree,
  target: PayloadTarget,
  options: WritePayloadOptions,
): Promise<PayloadWritten> {
  const { signal, expected } = options;
  return fillNewTarget(access, target, options, async (location) => {
    const scan = await new TreeRestore(node, location, tree, options).run();
    const shifts = planOwnerShifts(scan.owners, expected.ownerBase ?? null, await access.findOwnerBase());
    if (shifts.length > 0) await access.shiftOwners(location, shifts, signal);
    return { way: 'helper-container', notRestored: shifts.length > 0 && scan.hasSetuid ? [SETUID_LOSS] : [] };
  });
}

class TreeRestore {
  readonly #node: ResticNode;
  readonly #location: PayloadLocation;
  readonly #tree: StoredTree;
  readonly #options: WritePayloadOptions;
  #helper: ResticHelper | null = null;
  #needsAdmin = false;
  readonly #keptAttributes = new Set<string>();

  constructor(node: ResticNode, location: PayloadLocation, tree: StoredTree, options: WritePayloadOptions) {
    this.#node = node;
    this.#location = location;
    this.#tree = tree;
    this.#options = options;
  }

  async run(): Promise<PlaceScan> {
    const { signal, assertOwnership } = this.#options;
    let [hasWritten, hasFailed] = [false, false];
    try {
      const helper = await this.#openHelper(signal);
      await helper.read(['find', TREE_ROOT, '-mindepth', '1', '-print', '-quit'], { signal }, () => {
        throw notEmptyFault(this.#location);
      });
      assertOwnership?.();
      hasWritten = true;
      return await this.#fill(helper);
    } catch (error) {
      hasFailed = true;
      if (hasWritten) await this.#clear();
      throw error;
    } finally {
      await this.#helper?.remove(hasFailed);
    }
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

  async #fill(first: ResticHelper): Promise<PlaceScan> {
    const { signal } = this.#options;
    let helper = first;
    let result = await this.#restore(helper);
    // If restic failed only on extended attributes, it runs again with SYS_ADMIN or without those attributes. The
    // second run keeps the files that it finds intact.
    if (result.errors.length === 0 && (this.#needsAdmin || this.#keptAttributes.size > 0)) {
      if (this.#needsAdmin) helper = await this.#openHelper(signal);
      result = await this.#restore(helper, true);
    }
    if (result.exitCode !== 0 || !result.summary?.['total_files']) throw this.#explain(result, helper);
    const [scan] = await awaitAll([scanPlace(helper, { signal, exclude: [] }), helper.sync({ signal })]);
    // A device node can appear even without the capability: anyone may create 0:0, which marks a deleted file in
    // overlayfs.
    if (scan.firstDevice !== null) throw deviceFault(scan.firstDevice);
    return scan;
  }

  #restore(helper: ResticHelper, isRepeated = false): Promise<ResticResult> {
    const { signal, part, expected, onProgress } = this.#options;
    // The root folder is always included, so that it gets its owner and mode even if a partial restore selects nothing
    // in it.
    const inRoot = (pattern: string): string => pattern.replace(/^!?/, `$&${TREE_ROOT}`);
    const includes = [TREE_ROOT, ...(part ? ['!/*', ...toResticIncludes(part)].map(inRoot) : [])];
    const args = [
      ...['restore', this.#tree.snapshot, '--no-lock', '--target=/', '--sparse', '--verify'],
      ...includes.map((pattern) => `--include=${pattern}`),
      ...[...this.#keptAttributes].map((name) => `--exclude-xattr=${name}`),
    ];
    const onReport = ({ message_type: type, percent_done: share }: UnknownMap): void =>
      onProgress?.(
        type === 'summary' ? 'verifying' : 'writing',
        Math.round((Number(share) || 0) * expected.plainBytes),
      );
    const isHarmless = (message: string): boolean => {
      if (isRepeated) return false;
      const [isTrusted, kept] = [TRUSTED_REFUSED.test(message), REMOVAL_REFUSED.exec(message)?.[1]];
      this.#needsAdmin ||= isTrusted;
      if (kept !== undefined) this.#keptAttributes.add(kept);
      return isTrusted || kept !== undefined;
    };
    return helper.runRestic(args, { signal, files: openForRestore(this.#tree.files), onReport, isHarmless });
  }

  #explain(result: ResticResult, { displayName }: ResticHelper): Fault {
    const { exitCode, errors, exitMessage } = result;
    const data = { exitCode, complaints: errors };
    const findError = (pattern: RegExp): RegExpExecArray | undefined =>
      [...errors, exitMessage].map((error) => pattern.exec(error)).find((match) => match !== null);
    const device = findError(/^mknod \/[^/]+\/(.*): operation not permitted$/s)?.[1];
    if (device !== undefined) return deviceFault(device);
    const noSpace = [...errors, exitMessage].find(isNoSpaceMessage);
    if (noSpace !== undefined)
      return payloadNoSpaceFault({ displayName, folder: getPayloadHostPath(this.#location) }, noSpace, data);
    const reason = describeFailure(result);
    if (findError(/invalid child node name|node has invalid path/))
      return new Fault('PAYLOAD_HOSTILE', `the archive contains an unsafe entry: ${reason}`, { data });
    if (
      findError(
        /ciphertext verification failed|(?:decrypting|decompressing) blob|wrong data returned|hash mismatch|not found in (?:repository|index)|unknown blob/i,
      )
    )
      return new Fault('ARCHIVE_DAMAGED', `${this.#tree.files.url} has damaged data: ${reason}`, { data });
    if (findError(/Unexpected content in|Invalid file size for/))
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

function deviceFault(name: string): Fault {
  const path = JSON.stringify(name.slice(0, 200)).slice(1, -1);
  return new Fault('PAYLOAD_HOSTILE', `the archive contains an unsafe entry: ${path} is a device node`, {
    data: { rule: 'ENTRY_DEVICE', path },
  });
}
