// Pins the stored keys, and the values that are deleted with a stack.
import { describe, expect, it } from 'vitest';
import type { ClearOccasion } from '../../src/state/stack-repository.ts';
import { openTestState } from './open-test-state.ts';

/** Existing state directories use these keys. Add to this table, but never change a key. */
const KEYS = {
  stack: {
    installing: 'installing/',
    currentSteps: 'current-step/',
    uninstallPhases: 'uninstalling/',
    previous: 'previous/',
    deployedVersions: 'deployed-versions/',
    rollbacks: 'refused/',
    resumedRollbacks: 'resumed/',
    heldCommits: 'held-commit/',
    comparedCommits: 'compared-commits/',
    windows: 'windows/',
    imageChecks: 'image-check/',
    rejectedImages: 'rejected-images/',
    leftData: 'left-data/',
    storage: 'storage/',
    watchedData: 'watched-data/',
    externalNetworks: 'external-networks/',
    retiredMarks: 'retired-mark/',
    pulledImages: 'pulled-images/',
    storeReads: 'store-reads/',
    digestAliases: 'digest-aliases/',
    unpinnedImages: 'unpinned-images/',
    unsetVariables: 'unset-variables/',
    addressedPorts: 'addressed-ports/',
    proxyTrust: 'proxy-trust/',
    proxyTrustOfData: 'proxy-trust-of-data/',
    builtImages: 'built-images/',
    healTimes: 'heals/',
    keptSecrets: 'kept-secrets/',
    appliedInputs: 'applied-inputs/',
    runningInputs: 'running-inputs/',
    composeOutputs: 'compose-outputs/',
    health: 'health/',
    createdContainers: 'created/',
    coveredData: 'covered-data/',
    keptHostnames: 'kept-hostnames/',
    stopTimes: 'stopped-at/',
    resolveMetadata: 'secrets/',
    resolvedFromGit: 'resolved-from-git/',
    editedFiles: 'edited/',
    preexistingFiles: 'found/',
    reloadedMounts: 'reloaded/',
    writableFiles: 'writable/',
    decryptedFiles: 'decrypted/',
    overlayFiles: 'overlay-files/',
    mountRoots: 'mount-roots/',
    overlayPins: 'overlay-pins/',
    hookRuns: 'hook-run/',
    openPhases: 'open-phase/',
    outsideImages: 'outside-images/',
    restoredProviders: 'restored-provider/',
    clientStops: 'client-stop/',
    keptOutputs: 'kept-outputs/',
    failedClientHooks: 'failed-client-hooks/',
    removedData: 'removed-data/',
    hookOnceMarkers: 'hook-once/',
    hookLogs: 'hook-log/',
    jobs: 'job/',
    jobLogs: 'job-log/',
    jobPauses: 'job-pause/',
    jobWaiters: 'job-waiter/',
    backupSchedules: 'backup-schedule/',
    firstBackups: 'first-backup/',
    backupFailures: 'backup-failing/',
    futileStops: 'futile-stop/',
    passwordChanges: 'password-change/',
    pastSecrets: 'past-secrets/',
    rehearsalSkips: 'rehearsal-skip/',
    startHolds: 'start-hold/',
    acceptances: 'acceptance/',
    backupNeeds: 'backup-needs/',
    lastBackups: 'last-backup/',
    dumpProofs: 'dump-proofs/',
    freshExtensions: 'fresh-extensions/',
    reusablePayloads: 'reusable-payloads/',
    stopEvidence: 'stop-evidence/',
    quiesced: 'quiesced/',
    moveMarkers: 'moving/',
    generations: 'generation/',
    secretRedirects: 'secrets-of/',
    drillSchedules: 'drill-schedule/',
    rehearsals: 'rehearsals/',
    answers: 'answers/',
    pageChecks: 'page-check/',
    closedPorts: 'closed-ports/',
    drillRounds: 'drill-round/',
    lastDrills: 'last-drill/',
    lastPassedDrills: 'last-verified/',
  },
  source: {
    lastSpec: 'source',
    acceptedCommits: 'accepted/',
    leftCommits: 'left-source/',
    rewrittenTips: 'rewritten-tip/',
    verifiedCommits: 'signer/',
    statementIndexes: 'trust-words/',
    nameRecords: 'project-name/',
    fileRoles: 'file-role/',
    acceptedFiles: 'accepted-files',
    envOutlines: 'env-outline/',
    pullRequests: 'pull-request/',
    pullRequestScans: 'pull-request-scan/',
    pushes: 'pushes/',
    reportedDiagnostics: 'reported-diagnostics/',
    statusPublication: 'status-publication',
    skippedRequests: 'requests-passed-over/',
    misnamedRequests: 'requests-misnamed/',
    rewrittenRequests: 'requests-rewritten/',
  },
  volume: {
    owners: 'owned/',
    orphaned: 'orphaned/',
    retained: 'kept/',
  },
  archive: {
    trustedKeys: 'archive-keys',
    pins: 'archive-pin/',
    backupDurationMs: 'archive-took/',
    takenForClients: 'archive-for-client/',
    reasons: 'archive-reason/',
    verifiedAtMs: 'archive-verified/',
    drilledAtMs: 'archive-drilled/',
    failedDrills: 'last-drill-failed/',
    formerProofs: 'archive-former-proofs/',
    damagedAtMs: 'archive-damaged/',
    imageIds: 'archive-images/',
    syntheticCommits: 'restored/',
    restoredVersions: 'restored-version/',
    restoredBlobs: 'restored-blob/',
    groupBackups: 'grouping/',
    activeDrills: 'drilling/',
    activeProofs: 'proving/',
    drillClaims: 'drill-claim/',
    replicatedAtMs: 'replica-last/',
    replicaEntries: 'replica-entry/',
    removedAtMs: 'archive-removed/',
    removalsAdopted: 'replica-removals/',
    replicaOnlyIds: 'replica-only/',
    replicaFailures: 'replica-failing/',
    replicaSkips: 'replica-skips/',
    replicaPrunes: 'replica-pruned/',
    unfreedSpace: 'space-unfreed/',
    replicaRetention: 'replica-retention/',
    retention: 'retention/',
    unscheduledRetention: 'unscheduled-retention/',
    highestOrderMs: 'archive-order/',
    formerOrderMs: 'archive-former-order',
    replicaCopies: 'replica-has/',
    copyDamagedAtMs: 'replica-damaged/',
    resticDamagedAtMs: 'restic-damaged/',
    storePlaces: 'store-place/',
    storeKeys: 'store-key/',
    setAsideRecords: 'store-aside/',
    archiveNeeds: 'store-needs/',
    archiveSnapshots: 'store-snapshots/',
    givenUpArchives: 'store-given-up/',
    storeArchives: 'store-held/',
    listedStacks: 'store-stacks',
    damagedBlobs: 'blob-damaged/',
    expectedArchives: 'store-expected/',
    storeChecks: 'store-check/',
    storeSamples: 'store-sample/',
    storeDamage: 'store-damage/',
  },
  request: {
    intents: 'request-intent/',
    awaitedStacks: 'request-awaited/',
    premises: 'request-premise/',
    open: 'requests-open',
    transfers: 'request-transfer/',
    discards: 'discards/',
    restores: 'restore/',
    switchLocks: 'switch-lock/',
    recoveries: 'recover/',
    clones: 'clone/',
  },
  activity: { records: 'activity/', cancellations: 'cancellation/', remedyTurns: 'remedy-turn/' },
  notify: {
    cursor: 'notify-cursor',
    problems: 'notify-problem/',
    finishedRequests: 'notify-request/',
    receivers: 'notify-receiver/',
    outbox: 'notify-outbox/',
  },
  controller: {
    heartbeat: 'controller',
    salt: 'salt',
    scrub: 'scrub',
    watchedClock: 'watched-clock',
    overlay: 'overlay',
    storeSecrets: 'store-secret/',
    sessions: 'session/',
    engines: 'engine/',
    fetchedImages: 'fetched-image/',
    clusters: 'cluster/',
    pendingTriggers: 'nudge/',
    acknowledgedTriggers: 'nudged/',
    pendingRetries: 'retry-asked/',
    deploySteps: 'deploy-steps',
    selfBackup: 'self-backup',
    variables: 'self-backup-variables',
    savedPaths: 'self-backup-paths',
    backupCopies: 'self-backup-copy/',
    kit: 'recovery-kit',
    bootstrap: 'bootstrap',
  },
};

describe('stored keys', () => {
  it.each(Object.keys(KEYS) as (keyof typeof KEYS)[])('are unchanged in the %s scope', (scope) => {
    const declared: Record<string, { key: string } | { prefix: string }> = openTestState().state[scope];
    const keys = Object.entries(declared).map(([name, value]) => [name, 'key' in value ? value.key : value.prefix]);
    expect(Object.fromEntries(keys)).toEqual(KEYS[scope]);
  });

  it('belong to one family each', () => {
    const families = Object.values(KEYS).flatMap((scope) => Object.values(scope).map((key) => key.split('/')[0]));
    expect(families).toEqual([...new Set(families)]);
  });

  it('hold the plain JSON of each value, which is read back by ID', () => {
    const { state, store } = openTestState();
    const writable = { digest: 'd', paths: ['a.conf'] };
    state.controller.salt.put('pepper');
    state.stack.writableFiles.put('shop', writable);
    state.archive.replicaCopies.put('offsite/a', 0);
    state.archive.replicaCopies.put('offsite2/a', 2);
    expect(Object.fromEntries(store.values(''))).toEqual({
      salt: 'pepper',
      'writable/shop/files': writable,
      'replica-has/offsite/a': 0,
      'replica-has/offsite2/a': 2,
    });
    expect([...state.stack.writableFiles.entries()]).toEqual([['shop', writable]]);
    expect([...state.archive.replicaCopies.entries('offsite/')]).toEqual([['offsite/a', 0]]);
    expect(state.archive.replicaCopies.get('offsite/a')).toBe(0);
    state.archive.replicaCopies.delete('offsite/a');
    expect(state.archive.replicaCopies.get('offsite/a')).toBeNull();
  });
});

describe('clearStack', () => {
  const NESTED = [
    'hook-run/',
    'open-phase/',
    'hook-once/',
    'hook-log/',
    'writable/',
    'job/',
    'job-log/',
    'job-pause/',
    'job-waiter/',
  ];
  const toKey = (prefix: string, stack: string): string =>
    prefix +
    stack +
    ([...NESTED, 'dump-proofs/', 'fresh-extensions/', 'stop-evidence/'].includes(prefix) ? '/files' : '');

  it.each<[ClearOccasion, string[]]>([
    ['reset', []],
    [
      'uninstall',
      [
        'answers/',
        'page-check/',
        'closed-ports/',
        'drill-round/',
        'reusable-payloads/',
        'installing/',
        'proxy-trust/',
        'compose-outputs/',
        'created/',
        'image-check/',
        'first-backup/',
        'rehearsals/',
        'rejected-images/',
        'outside-images/',
        'refused/',
        'digest-aliases/',
        'store-reads/',
        'applied-inputs/',
        'running-inputs/',
        'external-networks/',
        'resolved-from-git/',
      ],
    ],
    [
      'purge',
      [
        'answers/',
        'page-check/',
        'closed-ports/',
        'drill-round/',
        'dump-proofs/',
        'fresh-extensions/',
        'stop-evidence/',
        'reusable-payloads/',
        'installing/',
        'proxy-trust/',
        'compose-outputs/',
        'created/',
        'image-check/',
        'first-backup/',
        'rehearsals/',
        'rejected-images/',
        'outside-images/',
        'refused/',
        'previous/',
        'deployed-versions/',
        'left-data/',
        'storage/',
        'kept-hostnames/',
        'covered-data/',
        'pulled-images/',
        'unpinned-images/',
        'digest-aliases/',
        'store-reads/',
        'applied-inputs/',
        'running-inputs/',
        'external-networks/',
        'kept-secrets/',
        'past-secrets/',
        'proxy-trust-of-data/',
        'resolved-from-git/',
      ],
    ],
    [
      'drill-end',
      [
        'dump-proofs/',
        'fresh-extensions/',
        'stop-evidence/',
        'kept-secrets/',
        'past-secrets/',
        'proxy-trust-of-data/',
        'installing/',
        'proxy-trust/',
        'compose-outputs/',
        'created/',
        'image-check/',
        'first-backup/',
        'rejected-images/',
        'outside-images/',
        'refused/',
        'previous/',
        'deployed-versions/',
        'left-data/',
        'storage/',
        'kept-hostnames/',
        'covered-data/',
        'pulled-images/',
        'unpinned-images/',
        'digest-aliases/',
        'store-reads/',
        'applied-inputs/',
        'running-inputs/',
        'external-networks/',
        'resolved-from-git/',
        'reusable-payloads/',
        'heals/',
        'secrets/',
        'generation/',
      ],
    ],
  ])('on %s deletes the declared values of that stack only', (occasion, prefixes) => {
    const { state, store } = openTestState();
    const keys = Object.values(KEYS.stack).flatMap((prefix) => [toKey(prefix, 'shop'), toKey(prefix, 'shop0')]);
    for (const key of keys) store.putValue(key, 1);
    store.putWritten('shop', { 'a.conf': 'line' });
    state.clearStack('shop', occasion);
    const deleted = keys.filter((key) => store.value(key) === undefined);
    expect(deleted.sort()).toEqual(
      [
        ...NESTED,
        'health/',
        'resumed/',
        'held-commit/',
        'compared-commits/',
        'windows/',
        'unset-variables/',
        'addressed-ports/',
        'backup-needs/',
        'watched-data/',
        'restored-provider/',
        'failed-client-hooks/',
        'kept-outputs/',
        'client-stop/',
        'password-change/',
        'rehearsal-skip/',
        'start-hold/',
        'acceptance/',
        ...prefixes,
      ]
        .map((prefix) => toKey(prefix, 'shop'))
        .sort(),
    );
    expect(store.written('shop')).toEqual({});
  });
});

it('keeps the transactions of a scratch copy to that copy', () => {
  const { state } = openTestState();
  const scratch = state.openScratchCopy().state;
  const role = { role: 'main', stack: 'shop' } as const;
  scratch.updateValues((values) => scratch.source.fileRoles.within(values).put('shop/compose.yaml', role));
  expect(scratch.source.fileRoles.get('shop/compose.yaml')).toEqual(role);
  expect(state.source.fileRoles.get('shop/compose.yaml')).toBeNull();
});
