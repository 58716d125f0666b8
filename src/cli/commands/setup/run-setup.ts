// Runs `windlass setup`: asks and tests, shows the changes, makes them, and checks the result.
import { Fault } from '../../../core/fault.ts';
import { Draft } from '../../../core/setup/draft.ts';
import { formatListenAddress, parseListenAddress } from '../../../core/spec/listen-address.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { CommandContext } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import { tryOpenCloneService } from '../../signing.ts';
import { NEXT_STEPS } from '../../views/next-steps.ts';
import { Answers } from './answers.ts';
import { askApprover } from './ask-approver.ts';
import { askDashboard, askReceiver } from './ask-monitoring.ts';
import { askKit, askOffsite } from './ask-recovery.ts';
import { addPlaces, askSource } from './ask-source.ts';
import { describeFirstBackups, planFirstBackups, takeFirstBackups } from './first-backups.ts';
import type { Interview } from './interview.ts';
import { describeFiles, planSteps, type SetupPlan } from './plan-steps.ts';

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
    const warn = (message: string): void => io.log(`warning: ${message}`);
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
    const failures = await takeFirstBackups(context, plan, backups);
    const isSound = await reportResult(io, plan);
    if (failures.length === 0) return isSound ? EXIT.done : EXIT.failed;
    io.log(['The first backups are not complete. Fix the errors above, then run:', ...failures].join('\n  '));
    return EXIT.failed;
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
  for (const question of [askDashboard, askReceiver, askOffsite]) await ask(question);
  const { keys, signingKey } = await ask((attempt) => askApprover(attempt, branch));
  // The shell's variables are copied to the service only the first time, so that a stray DOCKER_HOST in a later shell
  // cannot redirect a service that works.
  const variables = controller.isRunning || service?.isEnabled ? {} : host.listNewVariables(interview.draft);
  const files = await describeFiles(interview, variables);
  const changesSettings = files.length > 0 || keys.length > 0;
  const isKitCurrent = controller.isKitCurrent && !changesSettings;
  const kit = await ask((attempt) => askKit(attempt, isKitCurrent, flags['dry-run'] === true));
  const tryCommand: SetupPlan['tryCommand'] = (argv, env) =>
    runCommand([...argv, '--config', settingsPath, '--state', stateDir], env);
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
    tryCommand,
    async runCommand(argv, env) {
      if ((await tryCommand(argv, env)) !== EXIT.done)
        throw new Fault('SETUP_FAILED', `the step \`${argv[0]}\` did not succeed; your answers are saved`);
    },
  };
  return { plan, files, variables };
}

/** Ends with what needs attention, and then with the next step. Returns false if a check has failed. */
async function reportResult(io: CommandContext['io'], plan: SetupPlan): Promise<boolean> {
  const { draft, service, controller } = plan;
  const { config, path } = draft;
  const { listen = '', tokenFile, tls } = config.api ?? {};
  const address = parseListenAddress(listen);
  const url = address && 'port' in address && `http${tls ? 's' : ''}://${formatListenAddress(address)}`;
  const lines = [
    '',
    service
      ? 'The controller is running as a service.'
      : `The settings are ready. Start or restart the controller with: windlass run --config ${path}`,
    ...(url ? [`The dashboard is at ${url}${tokenFile ? `, and its token is in ${tokenFile}` : ''}.`] : []),
    ...(config.notify?.length ? [] : ['Nobody gets alerts; to change that, run this again with --notify KIND.']),
    ...(config.trust?.anchor ? [] : ['Nobody can approve a restore; run this again with --approver or --policy.']),
    ...(config.hostAccess || controller.isRunning
      ? []
      : [
          `Whoever can deploy controls this host and its trust anchor; to prevent that, set \`hostAccess\` in ${path}.`,
        ]),
  ];
  io.log(lines.join('\n'));
  const isSound = service === null || (await plan.tryCommand(['doctor', '--problems'])) === EXIT.done;
  if (isSound && !controller.isRunning) io.log(`Next:\n  ${NEXT_STEPS.protect}`);
  return isSound;
}
