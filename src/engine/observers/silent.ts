// An observer that ignores every event.
import type { Observer } from '../observer.ts';

export const silentObserver: Observer = {};
