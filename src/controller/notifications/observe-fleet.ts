// Finds the problems that many stacks share: those of the source, the vault and the nodes, and a prune that waits for
// confirmation.
import { FAULTS } from '../../core/fault.ts';
import { type Content, clear, failing, listSubjects, toProblemKey } from '../../core/notify/problem.ts';
import { OUTAGE_REASONS } from '../../core/notify/stack-findings.ts';
import { plural } from '../../core/plural.ts';
import { FLEET, getNodeName, isPseudoStack } from '../../core/state/stack-id.ts';
import { type Condition, findCondition } from '../../core/status/condition.ts';
import { listNodeStacks, listNodesInUse } from '../../operations/nodes/nodes-in-use.ts';
import { readRewrittenTip } from '../../operations/source/accept-revision.ts';
import { listFleetErrors } from '../fleet-diagnostics.ts';
import type { Nodes } from '../nodes.ts';
import type { Observation } from './observation.ts';

/** A shorter outage, such as a restart of the Docker engine, is not reported. */
const OUTAGE_DELAY_MS = 30_000;
/** A recovery is reported only after it has lasted this long, because a node may answer for just a moment. */
const RECOVERY_DELAY_MS = 10_000;
const MAX_POLL_DELAY_MS = 5 * 60_000;
const MAX_LISTED_STACKS = 10;

interface Affected {
  readonly stack: string;
  readonly ready: Condition;
}

export function observeFleet(observation: Observation, nodes: Nodes, pollMs: number | null): void {
  const unready: Affected[] = [];
  for (const [stack, conditions] of observation.scope.deps.store.allConditions()) {
    const ready = findCondition(conditions, 'Ready');
    if (ready && ready.status !== 'True' && !isPseudoStack(stack)) unready.push({ stack, ready });
  }
  observeSource(observation, pollMs);
  observeFleetFiles(observation);
  observeVault(observation, unready);
  observeNodes(observation, nodes, unready);
  observePrunes(observation, unready);
}

function observeSource({ scope, findings }: Observation, pollMs: number | null): void {
  const ready = findCondition(scope.deps.store.conditions(FLEET), 'Ready');
  if (!ready) return;
  const { status, reason, message } = ready;
  const [source, commit] = [toProblemKey('fleet', 'source'), toProblemKey('fleet', 'commit')];
  const error = { level: 'error', topic: 'source', reason, message } as const;
  if (reason === 'SourceUnreachable') {
    // The delay includes one poll interval, because even a single failed fetch stays in the condition until the next
    // poll.
    const delayMs = OUTAGE_DELAY_MS + Math.min(1.1 * (pollMs ?? 0), MAX_POLL_DELAY_MS);
    findings.set(source, failing({ ...error, title: 'the source is unreachable' }, delayMs));
    return;
  }
  const recovered = { topic: 'source', reason: 'SourceRecovered', message: '' };
  findings.set(source, clear({ ...recovered, title: 'the source is reachable again' }));
  const tip = reason === 'HistoryRewritten' ? readRewrittenTip(scope.deps) : null;
  const advice = tip ? `\n${FAULTS.HISTORY_REWRITTEN.help.replace('TIP', tip.slice(0, 12))}` : '';
  findings.set(
    commit,
    status === 'False' && reason !== 'InvalidSpec'
      ? failing({ ...error, message: message + advice, title: 'the newest commit is refused' })
      : clear({ ...recovered, title: 'the newest commit is accepted' }),
  );
}

/** Reports the errors that belong to no stack, such as those in fleet.yaml. */
function observeFleetFiles({ scope, findings }: Observation): void {
  const { snapshot, commit: revision } = scope.revision;
  if (!snapshot) return;
  const message = listFleetErrors(snapshot.fleet).join('\n');
  const content = { topic: 'source', revision, message };
  findings.set(
    toProblemKey('fleet', 'files'),
    message === ''
      ? clear({ ...content, reason: 'Recovered', title: 'the fleet is valid again' })
      : failing({ ...content, level: 'error', reason: 'InvalidSpec', title: 'the fleet is invalid' }),
  );
}

function observeVault({ scope, findings }: Observation, unready: readonly Affected[]): void {
  // The errors of the vault are the only ones that leave a stack Unknown without a reason while it is retried.
  const affected = unready.filter(
    ({ stack, ready }) =>
      ready.reason === 'Unknown' && findCondition(scope.deps.store.conditions(stack), 'Reconciling')?.status === 'True',
  );
  const key = toProblemKey('fleet', 'vault');
  const [first] = affected;
  if (first) {
    const content = {
      level: 'error',
      topic: 'vault',
      reason: 'VaultUnavailable',
      message: first.ready.message,
    } as const;
    const finding = failing({ ...content, title: 'the vault is unavailable' }, OUTAGE_DELAY_MS);
    findings.set(key, { ...finding, affected: affected.map(({ stack }) => stack) });
  } else if (!unready.some(({ ready }) => OUTAGE_REASONS.includes(ready.reason))) {
    const content = { topic: 'vault', reason: 'Recovered', title: 'the vault is available again', message: '' };
    findings.set(key, clear(content, RECOVERY_DELAY_MS));
  }
}

/**
 * Finds the nodes that are down. It reads the stacks' conditions besides the node monitors, because those also show the
 * outage of a Swarm and a node that windlass.yaml lacks.
 */
function observeNodes({ scope, problems, findings }: Observation, nodes: Nodes, unready: readonly Affected[]): void {
  const byNode = groupByNode(unready.filter(({ ready }) => OUTAGE_REASONS.includes(ready.reason)));
  const down = nodes.all.filter(({ monitor }) => monitor.outage).map(({ scope: { node } }) => node);
  const inUse = down.length === 0 ? [] : listNodesInUse(scope.ctx, scope.revision.snapshot?.fleet);
  for (const node of new Set([...byNode.keys(), ...down, ...listSubjects(problems, 'node')])) {
    const key = toProblemKey('node', node);
    const monitor = nodes.find(node)?.monitor;
    const stacks = byNode.get(node) ?? [];
    const outage = inUse.includes(node) ? monitor?.outage : null;
    const message = outage?.message ?? stacks[0]?.ready.message;
    if (message !== undefined) {
      const reason = stacks[0]?.ready.reason ?? 'EngineUnreachable';
      const isSwarm = !outage && monitor?.swarm.hasOutage === true;
      const state = reason !== 'EngineUnreachable' ? 'is not accepted' : isSwarm ? 'is unavailable' : 'is unreachable';
      const title = `${isSwarm ? 'the Swarm of ' : ''}node ${node} ${state}`;
      const affected = stacks.length > 0 ? stacks.map(({ stack }) => stack) : listNodeStacks(scope.deps, node);
      const content: Content = { level: 'error', topic: 'node', reason, node, title, message };
      const stage = reason === 'EngineUnreachable' ? 'unreachable' : 'refused';
      findings.set(key, { ...failing(content, OUTAGE_DELAY_MS), affected, stage });
    } else if (!monitor || monitor.isReachable || monitor.outage) {
      const title = `node ${node} ${monitor?.isReachable ? 'is available again' : 'is no longer in use'}`;
      findings.set(
        key,
        clear({ topic: 'node', reason: 'EngineRecovered', node, title, message: '' }, RECOVERY_DELAY_MS),
      );
    }
  }
}

function observePrunes({ problems, findings }: Observation, unready: readonly Affected[]): void {
  const byNode = groupByNode(unready.filter(({ ready }) => ready.reason === 'PruneGuarded'));
  for (const node of new Set([...byNode.keys(), ...listSubjects(problems, 'prune')])) {
    const key = toProblemKey('prune', node);
    const stacks = byNode.get(node) ?? [];
    const affected = stacks.map(({ stack }) => stack);
    if (stacks[0]) {
      const names = [...affected.slice(0, MAX_LISTED_STACKS), ...(affected.length > MAX_LISTED_STACKS ? ['…'] : [])];
      const content: Content = {
        level: 'warning',
        topic: 'prune',
        reason: 'PruneGuarded',
        node,
        title: `the prune of ${plural(affected.length, 'stack')} on node ${node} waits for confirmation`,
        message: `${names.join(', ')}\n${stacks[0].ready.message}`,
      };
      findings.set(key, { ...failing(content), affected });
      // The problem stays open while the node is down, because an outage replaces the stacks' reason PruneGuarded
      // although the prune still waits.
    } else if (findings.get(toProblemKey('node', node))?.state !== 'failing') {
      const title = `no prune waits on node ${node} any more`;
      findings.set(key, clear({ topic: 'prune', reason: 'PruneEnded', node, title, message: '' }));
    }
  }
}

const groupByNode = (affected: readonly Affected[]) => Map.groupBy(affected, ({ stack }) => getNodeName(stack));
