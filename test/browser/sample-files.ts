// The files of the sample fleet that the browser tests and the README's screenshot show.

export const STACKS = ['proxy', 'db', 'shop', 'wiki', 'billing', 'mailer'] as const;
export type StackRole = (typeof STACKS)[number];
export type StackNames = Readonly<Record<StackRole, string>>;
export type Files = Readonly<Record<string, string>>;

const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
const QUICK_STOP = 'init: true\n    stop_grace_period: 0s';

/** A yearly schedule, half a year away, so that no scheduled backup starts during a test. */
const distantSchedule = (): string => `0 3 1 ${((new Date().getUTCMonth() + 6) % 12) + 1} *`;

/** Compose replaces `$$` with `$`, and JSON is valid YAML. */
const shell = (script: string): string => JSON.stringify(['sh', '-c', script.replaceAll('$', '$$$$')]);

const job = (service: string, script: string): string =>
  `apiVersion: windlass/v1\nkind: Job\nservice: ${service}\nscript: ${JSON.stringify(script)}\n`;

const web = (version: number): string => `image: windlass-test/web:${version}\n    ${QUICK_STOP}`;

const idle = (script = 'true'): string =>
  `image: windlass-test/busybox:1\n    command: ${shell(`${script}; exec sleep 1d`)}\n    ${QUICK_STOP}`;

/** `version` 2 updates the shop, fails the hook of billing and changes the wiki. `markup` ends up in log lines. */
export function createSampleFiles(names: StackNames, version: 1 | 2, markup: string): Files {
  const stacks: Record<StackRole, Files> = {
    proxy: { 'compose.yaml': `services:\n  proxy:\n    ${web(1)}\n` },
    db: {
      'stack.yaml': `${STACK}vars: { PASSWORD: "@secret(24,alnum)!" }
backup:
  schedule: "${distantSchedule()}"
  keep: { last: 7 }
  drill: { schedule: "${distantSchedule()}" }
`,
      'compose.yaml': `services:
  db:
    ${idle('echo "ready to accept connections, password $PASSWORD"')}
    environment: { PASSWORD: $PASSWORD }
    volumes: [data:/data]
volumes: { data: {} }
`,
    },
    shop: {
      'stack.yaml': `${STACK}dependsOn: [${names.db}, ${names.proxy}]
backup:
  volumes: { exclude: [cache] }
hooks:
  pre_update:
    - scale: { worker: 0 }
    - job: migrate
    - if: { value: "ref+hook://outputs/schema", equals: "7" }
      then: [{ sleep: 10ms }]
      else: [{ halt: true }]
    - scale: { worker: "ref+hook://previous" }
  post_deployed:
    - wait-healthy: [web]
`,
      'reindex.job.yaml': `${job('worker', `echo 'indexed ${markup}'`)}manual: true\nschedule: { cron: "30 2 29 2 *", timezone: Europe/Berlin }\n`,
      'migrate.job.yaml': job('worker', `echo 'migrating to schema 7 ${markup}'; echo '::windlass:set schema=7::'`),
      'compose.yaml': `services:
  web:
    ${web(version)}
    volumes: [uploads:/uploads, cache:/cache]
  worker:
    ${idle(`echo 'worker started'; echo 'processed order 1042 ${markup}'; echo 'retrying order 1043' >&2`)}
volumes: { uploads: {}, cache: {} }
`,
    },
    wiki: {
      'motd.txt': version === 1 ? 'Welcome to the wiki\n' : `Welcome to the new wiki ${markup}\n`,
      // A backup leaves out an external volume unless the stack asks for it.
      'compose.yaml': `services:
  web:
    ${web(version)}
    volumes: [pages:/pages, media:/media, "./motd.txt:/motd.txt:ro"]
volumes:
  pages: {}
  media: { external: true, name: ${names.wiki}-media }
`,
    },
    billing: {
      'stack.yaml': `${STACK}dependsOn: [${names.db}]
hooks:
  pre_update:
    - job: migrate
    - sleep: 10ms
  pre_backup:
    - job: flush
`,
      'migrate.job.yaml': job('api', `echo 'column "vat_id" already exists ${markup}'; exit 1`),
      'flush.job.yaml': job('api', `echo 'cannot flush the journal'; exit 3`),
      'compose.yaml': `services:\n  api:\n    ${web(version)}\n    volumes: [invoices:/invoices]\nvolumes: { invoices: {} }\n`,
    },
    mailer: { 'compose.yaml': `services:\n  smtp:\n    ${idle()}\n` },
  };
  return Object.fromEntries(
    STACKS.flatMap((role) =>
      Object.entries(stacks[role]).map(([file, text]) => [`stacks/${names[role]}/${file}`, text]),
    ),
  );
}
