// A container is renamed before its drain command runs. From then on it is no replica, and is only waiting for removal.
import type { ObservedContainer } from '../state/observed.ts';

export const DRAINING_SUFFIX = '_windlass-draining';

export const isDraining = ({ name }: ObservedContainer): boolean => name.endsWith(DRAINING_SUFFIX);
