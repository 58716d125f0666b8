// `npm run build:dashboard`: builds dist/dashboard alone, unless it is newer than its sources.
import { bundleDashboard, isDashboardCurrent } from './bundle-dashboard.mjs';
import { log } from './set-up.mjs';

if (!isDashboardCurrent()) {
  const since = performance.now();
  await bundleDashboard();
  log(`build: dist/dashboard (${((performance.now() - since) / 1000).toFixed(1)} s)`);
}
