// Checks the architecture rules on the source: import directions, a pure core, and where processes may be started.
import fs, { readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { FAULTS } from '../src/core/fault.ts';

const ROOT = resolve(import.meta.dirname, '..');
const SRC = join(ROOT, 'src');

/** The project paths that each module may import. `*` allows all of them. */
const ALLOWED_IMPORTS: Record<string, readonly string[]> = {
  core: ['core'],
  ports: ['core', 'ports'],
  adapters: ['core', 'ports', 'adapters'],
  engine: ['core', 'ports', 'engine'],
  refs: ['core', 'ports', 'refs'],
  hooks: ['core', 'ports', 'refs', 'hooks'],
  state: ['core', 'ports', 'state'],
  operations: ['core', 'ports', 'state', 'engine', 'refs', 'operations'],
  // Hooks run around whole operations, never around single engine calls, so they have one entry point.
  'operations/hooks': ['core', 'ports', 'state', 'engine', 'refs', 'hooks', 'operations'],
  controller: ['core', 'ports', 'state', 'operations', 'controller', 'engine/observer.ts'],
  app: ['core', 'ports', 'state', 'operations', 'controller', 'engine', 'app'],
  cli: ['core', 'app', 'cli', 'engine/observer.ts', 'engine/observers', 'engine/pipeline.ts', 'engine/digest.ts'],
  server: ['core', 'app', 'server'],
  bootstrap: ['core', 'ports', 'adapters', 'state', 'operations', 'app', 'server', 'cli/command.ts', 'bootstrap'],
  // Settings are parsed before any adapter is loaded.
  'bootstrap/settings': ['core', 'server/settings.ts', 'cli/command.ts', 'bootstrap/options.ts', 'bootstrap/settings'],
  main: ['*'],
};

/** The parts of src/operations, from the bottom. Each may import only its own tier and those below. */
const OPERATION_TIERS: readonly (readonly string[])[] = [
  ['dependencies.ts', 'fenced-ports.ts', 'repeat-during.ts', 'stack-paths.ts', 'transfer-meter.ts'],
  ['guards'],
  ['nodes'],
  ['source'],
  ['trust'],
  // These are the stages of one resolve, and share its state.
  ['resolve', 'overlay', 'sops', 'mounted-files'],
  ['accepted-stakes.ts'],
  ['storage'],
  ['images'],
  ['runtime'],
  ['databases', 'ask'],
  ['takeover'],
  ['start-check'],
  ['hooks'],
  ['links'],
  ['jobs'],
  ['reconcile'],
  ['status'],
  ['lifecycle'],
  ['deploy'],
  ['archive'],
  ['backup'],
  ['restore'],
  ['rehearse', 'protection'],
  ['requests'],
  ['published', 'self-backup'],
  ['preview', 'pull-requests'],
  ['notify'],
];

/** The imports against that order. This list may only shrink. */
const TIER_EXCEPTIONS = [
  'source/accept-revision.ts → overlay/setting.ts',
  'source/verify-revision.ts → trust/verify-deploy.ts',
];

/** Libraries that only the listed folders may import. */
const CONFINED: Record<string, readonly string[]> = {
  '@clack': ['cli/commands/setup'],
  pino: ['cli'],
  hono: ['server'],
  '@hono': ['server'],
  'prom-client': ['server'],
  'openid-client': ['adapters/oidc'],
  diff: ['core/diff'],
  'smol-toml': ['core/init'],
  execa: ['adapters/process'],
  xstate: ['hooks', 'core/request'],
  'isomorphic-git': ['adapters/git'],
  chokidar: ['controller/watch'],
  ajv: ['core/spec', 'core/archive'],
  typebox: ['core/spec', 'core/archive'],
  'minijinja-js': ['core/render'],
  openpgp: ['core/trust'],
  'age-encryption': ['adapters/vault'],
  '@aws-sdk': ['adapters/archive'],
  nodemailer: ['adapters/notify'],
  ssh2: ['adapters/archive'],
  'node:sqlite': ['adapters/sqlite', 'adapters/vault', 'adapters/archive'],
  'node:child_process': ['adapters/process'],
};

/**
 * Where synchronous file calls are allowed. On a hung disk one would stop the whole controller, so every other path is
 * read through adapters/files/disk-calls.ts.
 */
const SYNCHRONOUS_FILE_CALLS = {
  'in the state directory, or on its disk': [
    'adapters/disks/local-disk.ts',
    'adapters/files/file-drift.ts',
    'adapters/files/folder-entries.ts',
    'adapters/files/fsync-directory.ts',
    'adapters/files/private-file.ts',
    'adapters/files/scratch-folders.ts',
    'adapters/files/tree-reader.ts',
    'adapters/git/objects/',
    'adapters/sqlite/',
    'adapters/archive/signing.ts',
    'adapters/vault/embedded.ts',
    'adapters/vault/identity.ts',
    'bootstrap/installation.ts',
  ],
  "in /proc, the system's programs and its temporary folder": [
    'adapters/docker/compose/commands.ts',
    'adapters/docker/exec.ts',
    'adapters/docker/helper/image-archive.ts',
    'adapters/docker/shared-paths.ts',
    'adapters/docker/ssh/',
    'adapters/files/open-folder.ts',
    'adapters/process/identity.ts',
    'adapters/process/run.ts',
  ],
  'in a directory store that has just answered': ['adapters/archive/store-lock.ts'],
  'while the program starts': [
    'adapters/docker/api/endpoint.ts',
    'bootstrap/open-app.ts',
    'bootstrap/package-files.ts',
    'bootstrap/settings/',
    'bootstrap/source.ts',
    'bootstrap/state-dir.ts',
    'code-cache.ts',
    'server/listen.ts',
  ],
  "outside the controller's process": [
    'adapters/docker/compose/credential-relay.ts',
    'adapters/files/host-folders.ts',
    'adapters/files/saved-files.ts',
    'adapters/git/clone/',
    'adapters/payload/archived-files.ts',
    'bootstrap/new-host/',
    'bootstrap/setup/',
    'cli/checkout-folders.ts',
    'cli/commands/fleet/init.ts',
  ],
};

/** Entry points, which need no importer. */
const ENTRIES = new Set(['main.ts', 'code-cache.ts']);

function listFiles(folder: string): string[] {
  return readdirSync(folder).flatMap((name) => {
    const path = join(folder, name);
    return statSync(path).isDirectory() ? listFiles(path) : path.endsWith('.ts') ? [path] : [];
  });
}

interface Import {
  readonly file: string;
  readonly line: number;
  readonly target: string;
  readonly typeOnly: boolean;
}

const FILES = listFiles(SRC);
const TEXTS = new Map(FILES.map((file) => [file, readFileSync(file, 'utf8')]));

function findImports(file: string): Import[] {
  const text = TEXTS.get(file)!;
  const found: Import[] = [];
  for (const match of text.matchAll(
    /(import|export)\s+(type\s+)?(?:[\w*{}\s,]+?\sfrom\s+)?'([^']+)'|import\(\s*'([^']+)'\s*\)/g,
  )) {
    const target = match[3] ?? match[4]!;
    if (match[1] === 'export' && !match[0].includes(' from ')) continue;
    found.push({
      file,
      line: text.slice(0, match.index).split('\n').length,
      target,
      typeOnly: match[2] !== undefined,
    });
  }
  return found;
}

const inSrc = (path: string): string => relative(SRC, path);
const getModule = (path: string): string => inSrc(path).split('/')[0]!.replace(/\.ts$/, '');
const formatPosition = (found: Import): string => `src/${inSrc(found.file)}:${found.line}`;
const IMPORTS = FILES.flatMap(findImports);
const LOCAL_IMPORTS = IMPORTS.filter((edge) => edge.target.startsWith('.')).map((edge) => ({
  ...edge,
  path: resolve(dirname(edge.file), edge.target),
}));

describe('source layout', () => {
  it('has no optional method in a port', () => {
    const ports = FILES.filter((file) => getModule(file) === 'ports');
    const optionalMethods = ports.flatMap((file) =>
      [...TEXTS.get(file)!.matchAll(/(\w+)\?[(<]/g)].map(([, name]) => `${inSrc(file)}: ${name}`),
    );
    expect(optionalMethods).toEqual([]);
  });

  it('follows the import rules', () => {
    const violations = LOCAL_IMPORTS.filter((edge) => {
      const allowed = ALLOWED_IMPORTS[dirname(inSrc(edge.file))] ?? ALLOWED_IMPORTS[getModule(edge.file)];
      if (!allowed) return true;
      const target = inSrc(edge.path);
      return !allowed.some(
        (name) => name === '*' || target === name || target.startsWith(`${name}/`) || target === `${name}.ts`,
      );
    }).map(
      (edge) =>
        `${formatPosition(edge)} imports ${inSrc(edge.path)}: ${getModule(edge.file)} may import ${ALLOWED_IMPORTS[getModule(edge.file)]?.join(', ') ?? 'nothing: add the module to ALLOWED_IMPORTS'}`,
    );
    expect(violations).toEqual([]);
  });

  it('keeps the tiers of src/operations', () => {
    const inOperations = (path: string): string => relative(join(SRC, 'operations'), path);
    const getPart = (path: string): string => inOperations(path).split('/')[0]!;
    const getTier = (path: string): number => OPERATION_TIERS.findIndex((parts) => parts.includes(getPart(path)));
    // The context assembles the services of all tiers, and every operation receives it.
    const isTiered = (path: string): boolean => !['..', 'context.ts'].includes(getPart(path));
    expect(new Set(FILES.filter(isTiered).map(getPart))).toEqual(new Set(OPERATION_TIERS.flat()));
    const upward = LOCAL_IMPORTS.filter(
      ({ file, path }) => isTiered(file) && isTiered(path) && getTier(path) > getTier(file),
    ).map(({ file, path }) => `${inOperations(file)} → ${inOperations(path)}`);
    expect(upward.sort()).toEqual(TIER_EXCEPTIONS);
  });

  it('has no import cycle, type imports included', () => {
    const edges = new Map<string, string[]>();
    for (const edge of LOCAL_IMPORTS) edges.set(edge.file, [...(edges.get(edge.file) ?? []), edge.path]);
    const done = new Set<string>();
    const cycles: string[] = [];
    const visit = (file: string, path: readonly string[]): void => {
      if (path.includes(file)) {
        cycles.push([...path.slice(path.indexOf(file)), file].map(inSrc).join(' → '));
        return;
      }
      if (done.has(file)) return;
      for (const next of edges.get(file) ?? []) visit(next, [...path, file]);
      done.add(file);
    };
    for (const file of FILES) visit(file, []);
    expect(cycles).toEqual([]);
  });

  it('has no unused file', () => {
    // The plan engine is also a library, so an import by a test counts as a use.
    const library = /^engine\//;
    const outside = [...listFiles(join(ROOT, 'test')), ...listFiles(join(ROOT, 'bench'))].flatMap((file) =>
      [...readFileSync(file, 'utf8').matchAll(/from '(\.[^']+)'/g)].map((match) => resolve(dirname(file), match[1]!)),
    );
    const imported = new Set([
      ...LOCAL_IMPORTS.map((edge) => edge.path),
      ...outside.filter((path) => library.test(inSrc(path))),
    ]);
    const orphans = FILES.filter((file) => !imported.has(file) && !ENTRIES.has(inSrc(file))).map(inSrc);
    expect(orphans).toEqual([]);
  });

  it('confines each library to its folders', () => {
    const violations = IMPORTS.filter((edge) => {
      const folders = CONFINED[edge.target] ?? CONFINED[edge.target.split('/')[0]!];
      return folders && !edge.typeOnly && !folders.some((folder) => inSrc(edge.file).startsWith(`${folder}/`));
    }).map((edge) => `${formatPosition(edge)} imports ${edge.target}`);
    expect(violations).toEqual([]);
  });

  it('keeps I/O, timers, the clock and randomness out of core', () => {
    const forbidden: readonly [RegExp, string][] = [
      [/from 'node:(?!crypto|buffer|path')[a-z_/]+'/, 'a node module other than crypto, buffer and path'],
      [/\bDate\.now\(|\bnew Date\(\s*\)|performance\.now\(/, 'the clock'],
      [/\bMath\.random\(|randomBytes\(|randomUUID\(|getRandomValues\(/, 'randomness'],
      [/\bprocess\.(?!exitCode)\w+/, 'the process'],
      [/\bsetTimeout\(|\bsetInterval\(|\bsetImmediate\(/, 'a timer'],
      [/\bawait\b/, 'await'],
    ];
    const violations: string[] = [];
    for (const file of FILES.filter((path) => getModule(path) === 'core')) {
      // OpenPGP.js has only an asynchronous API, and core/async only waits for work that its callers pass in.
      const asynchronous = /\/(openpgp|core\/async\/)[\w-]*\.ts$/.test(file);
      // Only `require` can load the template engine on first use without making the loader asynchronous.
      const allowedLine =
        inSrc(file) === 'core/render/app/template.ts' && "import { createRequire } from 'node:module';";
      TEXTS.get(file)!
        .split('\n')
        .forEach((line, index) => {
          if (/^\s*(\/\/|\*|\/\*)/.test(line) || line === allowedLine) return;
          for (const [pattern, what] of forbidden)
            if (pattern.test(line) && !(asynchronous && what === 'await'))
              violations.push(`src/${inSrc(file)}:${index + 1} uses ${what}`);
        });
    }
    expect(violations).toEqual([]);
  });

  it('keeps synchronous file calls away from disks that may hang', () => {
    const wrappers = ['DatabaseSync\\(', 'fsyncDirectory', '(read|create|replace)PrivateFile'];
    const pattern = new RegExp(
      `\\b(${[...Object.keys(fs).filter((name) => name.endsWith('Sync')), ...wrappers].join('|')})\\b`,
    );
    const allowed = Object.values(SYNCHRONOUS_FILE_CALLS).flat();
    const users = FILES.filter((file) => pattern.test(TEXTS.get(file)!.replace(/^\s*(\/\/|\*|\/\*).*/gm, ''))).map(
      inSrc,
    );
    expect(users.filter((file) => !allowed.some((start) => file.startsWith(start)))).toEqual([]);
    expect(allowed.filter((start) => !users.some((file) => file.startsWith(start)))).toEqual([]);
  });

  it('starts programs in adapters/process only, and never through a shell', () => {
    const violations: string[] = [];
    for (const file of FILES)
      TEXTS.get(file)!
        .split('\n')
        .forEach((line, index) => {
          if (/^\s*(\/\/|\*|\/\*)/.test(line)) return;
          if (/shell:\s*true|\bexecSync\(|\bnew Function\(|\beval\(/.test(line))
            violations.push(`src/${inSrc(file)}:${index + 1}`);
        });
    expect(violations).toEqual([]);
  });

  it.each([
    ['.appendEvent(', ['state/event-bus.ts']],
    ['.putAttempt(', ['state/attempts.ts']],
    ['.deleteAttempt(', ['state/attempts.ts']],
    // The drill's call guards synchronous work, which needs no abort signal.
    ['acquireLeases(', ['operations/guards/with-leases.ts', 'operations/restore/drill/clean-up.ts', 'state/leases.ts']],
    // Everything else takes its leases through `withStackAccess`. Requests own the states that it checks.
    [
      'withLeases(',
      [
        'operations/guards/switch-lock.ts',
        'operations/guards/with-stack-run.ts',
        'operations/requests/confirm-plan.ts',
        'operations/requests/execute-request.ts',
        'operations/restore/clone/move-to-node.ts',
        'operations/restore/clone/move.ts',
        'operations/restore/drill/drill-lease.ts',
        'operations/restore/transfer-hooks.ts',
      ],
    ],
    [
      '.putRun(',
      [
        'operations/guards/interrupted-runs.ts',
        'operations/guards/run-recorder.ts',
        'operations/hooks/run-history.ts',
        'state/run-results.ts',
      ],
    ],
  ])('confines %s to its entry points', (call, allowed) => {
    expect(
      FILES.filter((file) => TEXTS.get(file)!.includes(call))
        .map(inSrc)
        .sort(),
    ).toEqual(allowed);
  });

  it.each([
    ['the message of an error', /(\w+) instanceof Error\s+\? \1\.message|as Error\)\.message/, ['core/fault.ts']],
    // The schema errors compare JSON pointers.
    ['path containment', /\.startsWith\(`\$\{[^`]*\}\/`\)/, ['core/paths.ts', 'core/spec/validate/schema-errors.ts']],
    ['the encoding of tar headers', /\.write\('ustar/, ['core/archive/tar-writer.ts']],
    ['the reading of no_proxy', /\['no_proxy'\]|\.no_proxy\b/i, ['adapters/http/proxy.ts']],
    ['the check of CA files', /new X509Certificate\(|BEGIN CERTIFICATE/, ['adapters/http/credential-files.ts']],
    [
      // These show, mask or compare whole definitions. A decision reads a value through service-fields.ts.
      'the reading of masked fields',
      /\b(service|successor|before|after)\??\.fields\b|\{[^}]*\bfields\b[^}]*\}: (DesiredService|Definition)\b/,
      [
        'core/diff/fields.ts',
        'core/diff/job-fixes.ts',
        'core/preview/rebase-desired.ts',
        'core/render/carry-digests.ts',
        'core/render/secrets/mask-stored.ts',
        'core/render/secrets/private-values.ts',
        'core/state/service-fields.ts',
        'core/takeover/compare-container.ts',
        'operations/resolve/mask-model.ts',
      ],
    ],
    ['the names of secrets', /\|pwd|pass\|secret|const SECRET_NAME/, ['core/render/secrets/secret-names.ts']],
    [
      'the parsing of a Compose model',
      /JSON\.parse\([^)]*\b(model|modelText)\b|(model|project)\b[^=\n]*= JSON\.parse|interface Compose(Model|Project|Service)\b/,
      // The second file turns a model back into Compose's input, in which only the keys lose their doubled `$`.
      ['core/compose/project.ts', 'core/render/compose-input.ts'],
    ],
    ['the queue of a semaphore', /waiting\.(push|add|set)\((resolve|wake)[,)]/, ['core/async/concurrency.ts']],
  ])('keeps %s in one place', (_job, pattern, allowed) => {
    expect(
      FILES.filter((file) => pattern.test(TEXTS.get(file)!))
        .map(inSrc)
        .sort(),
    ).toEqual(allowed);
  });

  it.each([
    // `quiesced` is also a field of the manifest, so this looks for the repository's uses and for its extraction.
    [
      'the records of stops',
      /\b(clientStops|moveMarkers)\b|stack\.quiesced\b|\bquiesced\.(get|put|delete|list|entries|ids)\(|\bquiesced\b[^=;]*\} = [\w.]*\bstack;|'(quiesced|client-stop|moving)\//,
      ['state/scopes/stack.ts', 'state/stops.ts'],
    ],
    // A restore and a move keep these stops in their own journals, so that one write stores a step and its stops.
    [
      'the stopped users of switched data',
      /saveSwitch\(journal, \{ users|\.switch, users:/,
      ['operations/restore/replace-rollback.ts', 'operations/restore/switch/data-switch.ts'],
    ],
    [
      'the restart policies of a moved stack',
      /\brestartPolicies\b/,
      ['operations/restore/clone/move-to-node.ts', 'state/records/clone.ts'],
    ],
    ['the changes of restart policies', /\.setRestartPolicy\(/, ['operations/lifecycle/restart-policies.ts']],
    [
      'the stops and restarts of Swarm services that owe their return',
      /(?<!function )\b(quiesce|restart)Services\(/,
      ['operations/lifecycle/stop-and-restart.ts'],
    ],
    ['interrupted hooks', /(?<!function )\bresumeInterruptedHooks\(/, ['operations/lifecycle/resume-interrupted.ts']],
  ])('leaves %s to their owner', (_what, pattern, allowed) => {
    expect(
      FILES.filter((file) => pattern.test(TEXTS.get(file)!))
        .map(inSrc)
        .sort(),
    ).toEqual(allowed);
  });

  it('accesses untyped stored values only through the repositories of state/', () => {
    const findUses = (pattern: RegExp): string[] =>
      FILES.filter((file) => pattern.test(TEXTS.get(file)!))
        .map(inSrc)
        .filter((file) => file !== 'ports/store.ts' && file !== 'adapters/sqlite/store.ts');
    expect(findUses(/\b(putValue|deleteValue)\b|\bstore\s*\.values?\(/)).toEqual(['state/repository.ts']);
    expect(findUses(/\bStateStore\b|\.deleteStack\(/).filter((file) => !file.startsWith('state/'))).toEqual([]);
    const declarations = findUses(/\bnew (Repository|StackRepository|SingleValue)</);
    expect(declarations.filter((file) => !file.startsWith('state/scopes/'))).toEqual([]);
  });

  it('has no `any`, and no private type for the services of a model', () => {
    const pattern = /noExplicitAny|\bservices\??: (Readonly<)?Record<string, \{/;
    expect(FILES.filter((file) => pattern.test(TEXTS.get(file)!)).map(inSrc)).toEqual([]);
  });

  it('has a help text for every error code', () => {
    for (const [code, row] of Object.entries(FAULTS)) expect(row.help.length, code).toBeGreaterThan(10);
  });

  it('starts every file with a header comment', () => {
    expect(FILES.filter((file) => !/^(#!.*\n)?\/\//.test(TEXTS.get(file)!)).map(inSrc)).toEqual([]);
  });

  it('names no file utils, helpers, manager, types or index', () => {
    expect(FILES.map(inSrc).filter((file) => /(^|\/)(utils?|helpers?|manager|types|index)\.ts$/.test(file))).toEqual(
      [],
    );
  });
});

describe('test layout', () => {
  const texts = new Map(
    listFiles(join(ROOT, 'test'))
      .map((file) => [relative(ROOT, file), readFileSync(file, 'utf8')] as const)
      .filter(([file]) => !['test/sweep.ts', 'test/tidy.test.ts', 'test/scripts/sweeps.slow.test.ts'].includes(file)),
  );
  const findUses = (pattern: RegExp): string[] => [...texts.keys()].filter((file) => pattern.test(texts.get(file)!));

  it('leaves tests to the release suite by their tags, never behind a condition that no summary counts', () => {
    // The package is built outside Vitest too, and that file declares no test.
    expect(findUses(/IS_FULL_SWEEP|WINDLASS_SWEEP|(if |If)\(!?bySuite/)).toEqual(['test/installed-package.ts']);
  });

  it('names exactly those files `.sweep` that leave something to the release suite', () => {
    const named = [...texts.keys()].filter((file) => file.includes('.sweep.') && !file.startsWith('test/release/'));
    // A test file may keep its parts in a folder of its name.
    const findOwner = (file: string): string =>
      named.find((owner) => !file.includes('.test.') && owner.startsWith(`${dirname(file)}.`)) ?? file;
    const sweeping = findUses(/\.\/sweep\.ts'|'release-(only|too)'/).map(findOwner);
    expect(new Set(sweeping)).toEqual(new Set(named));
  });
});
