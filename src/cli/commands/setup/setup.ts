// `windlass setup`: turns a checkout into a running service.
import { type Command, type Flag, verboseFlag } from '../../command.ts';

const answer = (value: string, help: string): Flag => ({ type: 'string', value, help });

const QUESTIONS: Readonly<Record<string, Flag>> = {
  remote: answer('NAME', "the checkout's remote to follow; default: origin, or the only one"),
  'git-token-file': answer('FILE', 'the token for an HTTP remote'),
  'git-user': answer('NAME', 'the user of that token, if the server needs one'),
  'git-key-file': answer('FILE', 'the private key for an SSH remote'),
  'known-hosts-file': answer('FILE', 'the host keys for git and SFTP; default: ~/.ssh/known_hosts'),
  forge: answer(
    'KIND',
    'comment on pull requests on github, gitlab, gitea or forgejo, or none; default: as the server reports',
  ),
  'forge-token-file': answer('FILE', 'the token for those comments'),
  'forge-url': answer('URL', "the forge's web address, if the remote does not imply it"),
  'publish-status': answer('yes|none', 'push the signed status, from which clones see archives and outcomes'),
  'status-credential-file': answer('FILE', "the token or SSH key for that push; default: the source's"),
  dashboard: answer('HOST:PORT', 'where the dashboard listens, or none; default: 127.0.0.1:8470'),
  notify: answer(
    'KIND',
    'where alerts go: webhook, slack, discord, ntfy, apprise, email or none; default: as the URL suggests',
  ),
  'notify-url-file': answer('FILE', "the receiver's URL"),
  'notify-url': answer('URL', 'the mail server, or a URL that is no secret'),
  'notify-token-file': answer('FILE', "ntfy's token, or the mail server's password"),
  'notify-to': answer('ADDRESS', 'the recipient of the e-mails'),
  'notify-from': answer('ADDRESS', 'their sender; default: the recipient'),
  'notify-user': answer('NAME', 'the user for the mail server'),
  offsite: answer(
    'URL',
    'the store for copies: https://HOST/BUCKET[/PREFIX], s3://BUCKET[/PREFIX], sftp://USER@HOST/PATH, a folder or none',
  ),
  'offsite-credentials-file': answer(
    'FILE',
    'the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…, or the private key for SFTP',
  ),
  'offsite-host-key': answer('SHA256:…', "the fingerprint of the SFTP server's host key, instead of known hosts"),
  'offsite-region': answer('NAME', 'the region of the bucket'),
  approver: {
    ...answer('NAME=FILE', 'who approves restores, and their public key, or none; may be repeated'),
    multiple: true,
  },
  policy: answer('SHA256', 'trust the first policy that is already in the repository, if it has this digest'),
  kit: answer('FILE', 'the recovery kit, or none; default: the last one, or ~/windlass-kit.age'),
  'passphrase-file': answer('FILE', "the kit's passphrase; also WINDLASS_KIT_PASSPHRASE"),
  recipient: { ...answer('AGE1…', 'encrypt the kit to this age key instead; may be repeated'), multiple: true },
};

export const command: Command = {
  path: ['setup'],
  summary: 'turn this checkout into a running service',
  details:
    'Asks for what no flag answers, tests each answer and shows its changes. Then it writes windlass.yaml, commits the first policy, pushes the branch, takes the stacks over, writes the recovery kit, starts the systemd service and takes the first scheduled backups. Run it again after a change of the settings, or with a flag to add or change an answer, such as an expired token. It never replaces a trust anchor.',
  usage: '',
  example: 'windlass setup --approver anna=anna.pub',
  arity: [0, 0],
  outputs: [],
  drains: true,
  flags: {
    ...QUESTIONS,
    'no-service': { type: 'boolean', help: 'deploy nothing, and install no service' },
    'no-backup': { type: 'boolean', help: 'leave the first backups to their schedules' },
    'dry-run': { type: 'boolean', help: 'only test the answers and show the changes' },
    verbose: verboseFlag('the new lines of windlass.yaml, and every step of the first backups'),
    yes: { type: 'boolean', short: 'y', help: 'ask nothing: take the defaults, and make the changes' },
  },
  run: async (context) => (await import('./run-setup.ts')).runSetup(context, Object.keys(QUESTIONS)),
};
