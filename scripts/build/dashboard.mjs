// `npm run build:dashboard`: builds dist/dashboard alone, unless it is newer than its sources.

import { log } from '../setup/set-up.mjs';
import { bundleDashboard, isDashboardCurrent } from './bundle-dashboard.mjs';

if (!isDashboardCurrent()) {
  const since = performance.now();
  await bundleDashboard();
  log(`build: dist/dashboard (${((performance.now() - since) / 1000).toFixed(1)} s)`);
}
