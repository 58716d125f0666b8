// `windlass check`: checks the specs, requests and trust/ changes of a pull request, without a Docker engine.

import {
  findBaseWithRequest,
  PASSING_STATES,
  type RequestRow,
  toRequestRow,
} from '../../../app/clone/check-pull-request.ts';
import { planToJson } from '../../../app/deployments/plan-result.ts';
import { plural } from '../../../core/plural.ts';
import { sortDiagnosticsByPosition } from '../../../core/spec/diagnostic.ts';
import { getTrustHelp } from '../../../core/trust/authorisation-codes.ts';
import { parseRequestPath } from '../../../core/trust/request/request-file.ts';
import { type Command, UsageError } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { openCloneService, tryOpenCloneService } from '../../signing.ts';
import { formatDiagnostic } from '../../views/diagnostic.ts';
import { formatPlan } from '../../views/plan.ts';
import { oneLine } from '../../views/table.ts';

export const command: Command = {
  path: ['check'],
  summary: 'check a pull request in CI',
  details:
    'Validates HEAD and reports missing approvals and changes to trust/. Needs a clone with full history. Passing does not guarantee that a request runs: only the controller knows about revoked keys, used requests and rewritten history.',
  usage: '',
  example: 'windlass check >> "$GITHUB_STEP_SUMMARY"',
  arity: [0, 0],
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
    const { snapshot, diagnostics } = await app.validateDeclarations();
    const view = context.flags['plan'] === true ? await app.plan() : null;
    const errors = diagnostics.filter((diagnostic) => diagnostic.severity === 'error');
    const ids = snapshot.listing.entries.flatMap(({ path }) => parseRequestPath(path) ?? []);
    const rows: RequestRow[] = [];
    const trust = (await localClone?.listTrustChanges()) ?? [];
    const isTrustRefused = trust.some(({ changes }) => changes.some((change) => change.isRefused));
    // Requests are not evaluated against a policy or anchor that was changed without the required signatures.
    if (ids.length > 0 && !isTrustRefused) {
      const service = await openCloneService(context);
      const authority = await service.readAuthority();
      for (const id of ids) {
        const evaluation = await service.evaluate(authority, id);
        if (evaluation)
          rows.push(toRequestRow(id, evaluation, await findBaseWithRequest(service, trust, id, evaluation.bytes)));
      }
    }
    if (json)
      io.json({
        commit: snapshot.revision.commit,
        stacks: snapshot.fleet.stacks.size,
        diagnostics,
        requests: rows,
        trust,
        ...(view ? { plan: planToJson(view) } : {}),
      });
    else {
      for (const diagnostic of sortDiagnosticsByPosition(diagnostics))
        io.log(`${formatDiagnostic(io.stderrPainter, diagnostic)}\n`);
      if (view) io.print(`\`\`\`\n${formatPlan(io, view)}\n\`\`\`\n`);
      io.print(
        `${plural(snapshot.fleet.stacks.size, 'stack')}, ${plural(errors.length, 'error')}; ${plural(rows.length, 'request')}`,
      );
      for (const { name, commit, changes } of trust) {
        if (changes.length > 0) io.print(`trust/ against ${name} (${commit.slice(0, 12)}):`);
        for (const { path, says: description, help, isRefused } of changes) {
          io.print(`- **${oneLine(path)}** ${description}${help === '' || isRefused ? '' : `: \`${help}\``}`);
          if (isRefused) io.print(`  refused: ${help}`);
        }
      }
      if (ids.length > 0 && isTrustRefused) io.print('requests are not evaluated until the errors in trust/ are fixed');
      for (const row of rows) {
        const suffix = row.on === null ? '' : ` (already on ${row.on})`;
        io.print(
          `- **${row.id}**: ${row.state}, ${row.reason}${row.detail ? `: ${oneLine(row.detail)}` : ''}${suffix}`,
        );
        if (row.asked) io.print(`  requested by ${row.asked}; approved by ${row.approved.join(', ') || 'nobody yet'}`);
        if (row.missing > 0)
          io.print(`  missing ${row.missing} of ${row.mayStillSign.join(', ')}: \`windlass approve ${row.id}\``);
        for (const warning of row.doubts) io.print(`  warning: ${warning}`);
        if (row.state === 'refused') io.print(`  ${getTrustHelp(row.reason as Parameters<typeof getTrustHelp>[0])}`);
      }
    }
    if (errors.length > 0) return EXIT.usage;
    if (isTrustRefused) return EXIT.refused;
    return rows.every((row) => row.on !== null || PASSING_STATES.has(row.state)) ? EXIT.done : EXIT.refused;
  },
};
