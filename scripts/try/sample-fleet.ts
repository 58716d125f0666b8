// Runs the sample fleet of the browser tests in the background, for work on the dashboard.
import { buildDashboard } from '../../test/browser/build.ts';
import { SampleFleet } from '../../test/browser/sample-fleet.ts';

const USAGE = `usage: node scripts/try/sample-fleet.ts start | restart FOLDER | stop FOLDER
start     builds the dashboard, deploys the sample, and prints its address and FOLDER
restart   builds the dashboard and restarts the controller from the current sources
stop      removes the controller, the stacks and FOLDER`;

const [command, folder] = process.argv.slice(2);
if (command === 'start' && folder === undefined) {
  await buildDashboard();
  const sample = await SampleFleet.create('wlt-try-');
  console.log(`to stop it: node scripts/try/sample-fleet.ts stop ${sample.folder}`);
  await sample.populate();
  console.log(`dashboard:  ${sample.url}/#token=${sample.tokens.operator}`);
  console.log(`for tests:  WINDLASS_SAMPLE=${sample.folder}`);
} else if (command === 'restart' && folder !== undefined) {
  const sample = new SampleFleet(folder);
  await buildDashboard();
  await sample.stopController();
  await sample.startController();
} else if (command === 'stop' && folder !== undefined) await new SampleFleet(folder).dispose();
else {
  console.error(USAGE);
  process.exitCode = 2;
}
