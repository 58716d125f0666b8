// The controller's time. Ages computed from a browser clock that is wrong would make an old backup look recent.
import { createStore } from '../store.ts';

let offsetMs = 0;
export const getNowMs = (): number => Date.now() + offsetMs;

export const clock = createStore(getNowMs());
setInterval(() => clock.set(getNowMs()), 1_000);

export function setControllerTime(nowMs: number): void {
  offsetMs = nowMs - Date.now();
  clock.set(nowMs);
}
