// The second stack of the shop's histories: one small server with data, whose updates always pass the gate.
import { stringify } from 'yaml';
import { IMAGES } from '../model/render.ts';
import { SLOW_TEST } from './release.ts';

/** The server writes this file when it first starts, so no later container may find another text in it. */
export const STOCK_DATA = '/data/id';

export function renderStock(version: number, hasSlowTest: boolean): Record<string, string> {
  const app = {
    image: IMAGES[0],
    command: ['sh', '-c', `[ -e ${STOCK_DATA} ] || hostname >${STOCK_DATA}; exec sleep 1d`],
    environment: { VERSION: version },
    network_mode: 'none',
    stop_signal: 'SIGKILL',
    volumes: ['data:/data'],
  };
  const settings = {
    safeUpdates: true,
    // `protect` leaves such a stack alone. The gate still backs it up.
    backup: { schedule: 'never' },
    ...(hasSlowTest && { hooks: { test: [SLOW_TEST] } }),
  };
  return {
    'compose.yaml': stringify({ services: { app }, volumes: { data: {} } }),
    'stack.yaml': stringify({ apiVersion: 'windlass/v1', kind: 'Stack', ...settings }),
  };
}
