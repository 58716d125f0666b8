// Lists what a pull request's preview cannot know about a stack, because it sees placeholders instead of secrets and
// host files.

import type { RebaseFacts } from '../../core/preview/rebase-desired.ts';
import type { Desired } from '../../core/state/desired.ts';
import { pathWithin } from '../stack-paths.ts';
import type { PlaceholderResolve, PlaceholderRevision } from './placeholder-resolve.ts';

export interface Unknowns {
  readonly assumptions: readonly string[];
  /** The services that may change although their definitions with placeholders do not. */
  readonly doubtful: readonly string[];
  /** Why the changes cannot be predicted at all, or null. The message for the user puts this text after "because". */
  readonly obstacle: string | null;
  /** Whether it is unknown which variables are set. */
  readonly isGuessed: boolean;
}

interface Side {
  readonly resolve: PlaceholderResolve;
  readonly revision: PlaceholderRevision;
}

interface EarlierSide extends Side, Pick<RebaseFacts, 'hasChanged'> {
  readonly real: Desired;
}

const MAX_FILES_NAMED = 5;

const formatFiles = (paths: readonly string[]): string =>
  paths.slice(0, MAX_FILES_NAMED).join(', ') +
  (paths.length > MAX_FILES_NAMED ? ` and ${paths.length - MAX_FILES_NAMED} more` : '');

const listEncryptedSettings = ({ resolve }: Side): string =>
  [...resolve.ports.encrypted.values()]
    .flatMap((text) => text.match(/^COMPOSE_\w+=ENC\[.*/gm) ?? [])
    .sort()
    .join();

export function listUnknowns(proposed: Side, reference: EarlierSide | undefined): Unknowns {
  const { resolved, stack, conversions } = proposed.revision;
  const { guessed, hiddenExtends, ports } = proposed.resolve;
  const inRepository = (path: string): string =>
    resolved.hostFiles.find((file) => file.path === path)?.repositoryPath ??
    (ports.hostFiles.overlay && pathWithin(ports.hostFiles.overlay, path)) ??
    path;
  const before = new Set(reference?.resolve.ports.encrypted.values());
  const rewritten = [...ports.encrypted].flatMap(([path, text]) => (before.has(text) ? [] : path));
  const unknown = guessed.filter((path) => !rewritten.includes(path)).map(inRepository);
  const unread = [...resolved.hostFiles.map(({ path }) => inRepository(path)), ...ports.encrypted.keys()].filter(
    (path) => !rewritten.includes(path) && !unknown.includes(path),
  );
  const assumptions = [
    resolved.secrets.length > 0 && 'Secrets were not read: this assumes that they exist and keep their values.',
    unread.length > 0 && `Not read, and assumed to keep their values: ${formatFiles([...new Set(unread)].sort())}.`,
    unknown.length > 0 &&
      `Not read, and of unknown content: ${formatFiles(unknown)}. They may set other values than this plan assumes.`,
    hiddenExtends.length > 0 &&
      `Not followed, and assumed to stay the same: \`extends\` of ${formatFiles([...new Set(hiddenExtends.map(({ service }) => service))])}.`,
    rewritten.length > 0 &&
      `Not decrypted: ${formatFiles(rewritten)}. Each value with a new ciphertext counts as changed, and only the deploy shows whether the controller can decrypt it.`,
  ];
  const baseline = reference?.revision;
  // Swarm is sent the content of a file, so the real state cannot be adjusted for one that a placeholder hides.
  const hidesFile = (name: string): boolean => {
    const [real = [], visible = []] = [reference?.real, baseline?.desired].map(
      (desired) => desired?.services.find((service) => service.name === name)?.mounts,
    );
    const hidden = real.filter(({ target }) => !visible.some((mount) => mount.target === target));
    return stack.runtime === 'swarm' && hidden.some(({ source }) => reference?.hasChanged(source));
  };
  const hidesImage = (name: string): boolean =>
    hiddenExtends.some(({ service, inheritsImage }) => service === name && inheritsImage);
  const hasNewSettings = listEncryptedSettings(proposed) !== (reference ? listEncryptedSettings(reference) : '');
  return {
    assumptions: assumptions.filter((note) => note !== false),
    doubtful: resolved.desired.services
      .map(({ name }) => name)
      .filter(
        (name) =>
          baseline && (baseline.conversions.get(name) !== conversions.get(name) || hidesFile(name) || hidesImage(name)),
      ),
    obstacle: hasNewSettings ? 'an encrypted variable that changed chooses its name, files or profiles' : null,
    isGuessed: guessed.length > 0,
  };
}
