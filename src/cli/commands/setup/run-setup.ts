// Runs `windlass setup`: asks and tests, shows the changes, makes them, and checks the result.

import { Fault } from '../../../core/fault.ts';
import { Draft } from '../../../core/setup/draft.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { CommandContext } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import { tryOpenCloneService } from '../../signing.ts';
import { Answers } from './answers.ts';
import { askApprover } from './ask-approver.ts';
import { askDashboard, askReceiver } from './ask-monitoring.ts';
import { askForge, askStatus } from './ask-publishing.ts';
import { askKit, askOffsite } from './ask-recovery.ts';
import { addPlaces, askSource } from './ask-source.ts';
import { describeFirstBackups, planFirstBackups, takeFirstBackups } from './first-backups.ts';
import type { Interview } from './interview.ts';
import { describeFiles, planSteps, type SetupPlan } from './plan-steps.ts';
import { reportResult } from './report-result.ts';

/** `questions` are the flags that answer questions. One that is passed but never used is an error. */
export async function runSetup(context: CommandContext, questions: readonly string[]): Promise<number> {
  const { io, flags, stop } = context;
  if (!context.setupHost) throw new Error('setup needs a way to open the host');
  const env = { ...context.env };
  const clone = (await tryOpenCloneService(context))?.clone ?? null;
  const host = await context.setupHost(flags, clone, stop);
  try {
    const answers = new Answers(context, host);
    const draft = new Draft(host.found.settingsPath, host.found.text);
    const pass = (subject: string, result: string): void =>
      io.log(`${io.stderrPainter.paint('green', 'ok  ')} ${subject.padEnd(10)} ${result}`);
    let hasWarned = false;
    const warn = (message: string): void => {
      hasWarned = true;
      io.log(`warning: ${message}`);
    };
    const { plan, files, variables } = await askAll(context, { host, answers, clone, env, draft, pass, warn });
    answers.assertUsed(questions);

    const steps = planSteps(plan);
    const backups = await planFirstBackups(context, plan);
    const lines = [...files, ...steps.flatMap((step) => step.lines), ...describeFirstBackups(backups, plan)];
    io.print(lines.length === 0 ? 'Nothing to change.' : `\nChanges:\n  ${lines.join('\n  ')}\n`);
    if (flags['dry-run']) return EXIT.done;
    if (lines.length > 0) await requireConfirmation(context, 'Make these changes?');
    await host.write(plan.draft, variables);
    if (clone && plan.signingKey && !(await host.recordSigningKey(plan.signingKey)))
      warn('cannot record the signing key in the checkout; to sign requests here, set `user.signingkey` in git');
    for (const step of steps) {
      stop.throwIfAborted();
      await step.run();
    }
    // The backups were planned with the former settings, which may lack the off-site store.
    await context.close();
    const failures = await takeFirstBackups(context, plan, backups);
    await context.close();
    return await reportResult(context, plan, { failures, hasWarned });
  } finally {
    host.close();
  }
}

async function askAll({ flags, runCommand }: CommandContext, start: Interview) {
  const { host, answers } = start;
  const { settingsPath, stateDir } = host.found;
  const service = flags['no-service'] ? null : await host.planService();
  const controller = await host.inspectController();
  if (service && controller.isRunning && !service.isActive)
    throw new UsageError(
      `a controller is running on ${stateDir}, but not as the service\n  help     stop it, or pass --no-service`,
    );
  if (service?.isKept) start.warn(`${service.path} has lines of its own, and stays as it is`);

  let interview = start;
  const ask = <T>(question: (attempt: Interview) => Promise<T>): Promise<T> =>
    answers.untilValid(async () => {
      const attempt = { ...interview, draft: interview.draft.copy() };
      const result = await question(attempt);
      await host.validate(attempt.draft);
      interview = attempt;
      return result;
    });
  await ask(addPlaces);
  const branch = await ask(askSource);
  for (const question of [askForge, askStatus, askDashboard, askReceiver, askOffsite]) await ask(question);
  const { keys, signingKey } = await ask((attempt) => askApprover(attempt, branch));
  // The shell's variables are copied to the service only the first time, so that a stray DOCKER_HOST in a later shell
  // cannot redirect a service that works.
  const variables = controller.isRunning || service?.isEnabled ? {} : host.listNewVariables(interview.draft);
  const files = await describeFiles(interview, variables, Boolean(flags['verbose'] || flags['dry-run']));
  const changesSettings = files.length > 0 || keys.length > 0;
  const isKitCurrent = controller.isKitCurrent && !changesSettings;
  const kit = await ask((attempt) => askKit(attempt, isKitCurrent, flags['dry-run'] === true));
  const plan: SetupPlan = {
    ...interview,
    branch,
    keys,
    signingKey,
    kit,
    service,
    controller,
    changesSettings,
    isConfirmed: flags['yes'] === true,
    async runCommand(argv, env) {
      if ((await runCommand([...argv, '--config', settingsPath, '--state', stateDir], env)) !== EXIT.done)
        throw new Fault('SETUP_FAILED', `the step \`${argv[0]}\` did not succeed; your answers are saved`);
    },
  };
  return { plan, files, variables };
}
