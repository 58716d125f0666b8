// Lists the volumes and folders that several deployed stacks mount, for someone who is about to sign a restore.
import { listSharedPlaces, type SharedPlace } from '../../core/storage/shared-places.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listFleetMounts } from '../../operations/storage/fleet-mounts.ts';

export const listSharedData = ({ deps }: OperationContext): readonly SharedPlace[] =>
  listSharedPlaces(listFleetMounts(deps));
