// The state remembers the overlay, so that a later command without `--overlay` sees the same files.
import type { Store } from '../../ports/store.ts';
import type { House } from '../house.ts';

const OVERLAY_KEY = 'overlay';

export function storedOverlay(store: Store): string | null {
  return (store.value(OVERLAY_KEY) as string | undefined) ?? null;
}

export function rememberOverlay({ store, hostFiles }: Pick<House, 'store' | 'hostFiles'>): void {
  if (hostFiles.overlay === storedOverlay(store)) return;
  if (hostFiles.overlay === null) store.deleteValue(OVERLAY_KEY);
  else store.putValue(OVERLAY_KEY, hostFiles.overlay);
}
