// `windlass check`: checks the specs, requests and trust/ changes of a pull request, without a Docker engine.

import type { CheckedRequest } from '../../../app/published/check-outcomes.ts';
import type { PullRequestDetails, PullRequestResult } from '../../../app/stacks/check.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import { sortDiagnosticsByPosition } from '../../../core/spec/diagnostic.ts';
import { getRequestHelp } from '../../../core/trust/authorisation-codes.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';
import { EXIT, toExitCode } from '../../exit-codes.ts';
import type { Io } from '../../io.ts';
import { openCloneService, tryOpenCloneService } from '../../signing.ts';
import { formatCheckMarkdown } from '../../views/check-markdown.ts';
import { formatDiagnostic } from '../../views/diagnostic.ts';
import { formatFault } from '../../views/fault.ts';
import { formatPlan } from '../../views/plan.ts';
import { formatStatusReading } from '../../views/published-status.ts';

export const command: Command = {
  path: ['check'],
  summary: 'check a pull request in CI',
  details:
    'Validates HEAD, with Compose if that is installed, and reports missing approvals and changes to trust/. Needs a clone with full history, but no engine, overlay or secrets. Passing does not guarantee that a request runs: only the controller knows about revoked keys, used requests and rewritten history.',
  usage: '',
  example: 'windlass check -o markdown >> "$GITHUB_STEP_SUMMARY"',
  arity: [0, 0],
  outputs: ['json', 'markdown'],
  flags: {
    plan: {
      type: 'boolean',
      help: "also show the deploy plan; needs the Docker engine and the controller's --state",
    },
  },
  async run(context) {
    const { io, json, openApp, flags } = context;
    const localClone = flags['source'] === undefined ? await tryOpenCloneService(context) : null;
    if (localClone?.clone.isShallow)
      throw new UsageError(
        'cannot check signatures and ancestry: this clone is shallow\n  help     git fetch --unshallow',
      );
    const app = await openApp('scratch');
    const { result, details } = await app.stacks.check(
      { plan: flags['plan'] === true },
      { ...context.call, localClone, openClone: () => openCloneService(context) },
    );
    for (const line of details.reading ? formatStatusReading(details.reading) : []) io.log(line);
    if (json) io.json(result);
    else if (flags['output'] === 'markdown') io.print(formatCheckMarkdown(io, result, details));
    else printResult(io, result, details);
    const [fault] = details.faults;
    if (fault)
      io.log(`${plural(details.faults.length, 'stack')} could not be checked\n${formatFault(io.stderrPainter, fault)}`);
    if (countErrors(result) > 0) return EXIT.usage;
    if (fault) return toExitCode(fault);
    return details.isAuthorised ? EXIT.done : EXIT.refused;
  },
};

const countErrors = ({ diagnostics }: PullRequestResult): number =>
  diagnostics.filter(({ severity }) => severity === 'error').length;

function printResult(io: Io, result: PullRequestResult, { view, skippedRequests }: PullRequestDetails): void {
  const { stacks, diagnostics, requests, trust } = result;
  for (const diagnostic of sortDiagnosticsByPosition(diagnostics))
    io.log(`${formatDiagnostic(io.stderrPainter, diagnostic)}\n`);
  if (view) io.print(`\`\`\`\n${formatPlan(io, view)}\n\`\`\`\n`);
  io.print(
    `${plural(stacks, 'stack')}, ${plural(countErrors(result), 'error')}; ${plural(requests.length, 'request')}`,
  );
  for (const { name, commit, changes } of trust) {
    if (changes.length > 0) io.print(`trust/ against ${name} (${commit.slice(0, 12)}):`);
    for (const { path, says: description, help, isRefused } of changes) {
      io.print(`- **${oneLine(path)}** ${description}${help === '' || isRefused ? '' : `: \`${help}\``}`);
      if (isRefused) io.print(`  refused: ${help}`);
    }
  }
  if (skippedRequests) io.print('requests are not evaluated until the errors in trust/ are fixed');
  for (const row of requests) printRequest(io, row);
}

function printRequest(io: Io, row: CheckedRequest): void {
  const suffix = row.on === null ? '' : ` (already on ${row.on})`;
  io.print(`- **${row.id}**: ${row.state}, ${row.reason}${row.detail ? `: ${oneLine(row.detail)}` : ''}${suffix}`);
  if (row.asked) io.print(`  requested by ${row.asked}; approved by ${row.approved.join(', ') || 'nobody yet'}`);
  if (row.missing > 0)
    io.print(`  missing ${row.missing} of ${row.mayStillSign.join(', ')}: \`windlass approve ${row.id}\``);
  for (const warning of row.doubts) io.print(`  warning: ${warning}`);
  if (row.state === 'refused')
    io.print(`  ${getRequestHelp(row.reason as Parameters<typeof getRequestHelp>[0], row.id)}`);
}
