// Reads one place where a stack is declared: a Stack document, a Compose project, or both.

import type { Diagnostic, Place } from '../diagnostic.ts';
import { hasDumpJobs } from '../kinds/backup.ts';
import type { LoadedStack } from '../loaded.ts';
import { dirname, join, resolvePath } from '../repository-path.ts';
import type { Reading } from './batch-reads.ts';
import { type PlacedPath, type Project, readProject } from './compose/project.ts';
import type { Document, LoadContext } from './context.ts';
import { wholeFile } from './diagnostics.ts';
import { guessYamlPaths, STACK_NAME, toStackId } from './file-names.ts';
import { type NodeSelection, selectNodes } from './node-selection.ts';

export interface Site {
  readonly document: Document<'Stack'> | null;
  /** Null for a `stacks/NAME.yaml` without a folder of its own. */
  readonly folder: string | null;
  readonly defaultName: string;
}

export interface Declaration extends Site, NodeSelection {
  /** The stack's ID. */
  readonly name: string;
  readonly projectName: string;
  /** The Stack document sets `name`. */
  readonly isNameExplicit: boolean;
  readonly isNameCertain: boolean;
  /** Where the name comes from, for messages, such as "the folder apps/shop". */
  readonly nameOrigin: string;
  readonly place: Place;
  readonly project: Project | null;
  /** The Compose files that the document lists under `files`. */
  readonly listedFiles: readonly string[];
  readonly jobs: readonly Document<'Job'>[];
  readonly diagnostics: readonly Diagnostic[];
}

/** A declared stack after validation. It is broken if it has errors. */
export interface Candidate extends Pick<Declaration, 'name' | 'isNameCertain' | 'place' | 'document' | 'diagnostics'> {
  readonly stack: LoadedStack | null;
  readonly nameOrigin?: string;
  readonly nodeStatus?: NodeSelection['nodeStatus'];
}

/** Returns one declaration per node, or nothing if there is neither a document nor a project. */
export function* readDeclaration(ctx: LoadContext, site: Site): Reading<Declaration[]> {
  const copies: Declaration[] = [];
  for (const selection of selectNodes(ctx, site.document, site.folder ?? 'stacks'))
    copies.push(...(yield* readCopy(ctx, site, selection)));
  return copies;
}

/**
 * Reads the stack's declaration for one of its nodes. The Compose project is read anew for each node, because a node's
 * variables can select its files, profiles and name.
 */
function* readCopy(ctx: LoadContext, site: Site, selection: NodeSelection): Reading<Declaration[]> {
  const { document, defaultName } = site;
  const spec = document?.value;
  const diagnostics = [...(document?.diagnostics ?? [])];
  const base = site.folder ?? 'stacks';
  const files = document ? resolveListedPaths(document, 'files', base, diagnostics) : undefined;
  const envFiles = document ? resolveListedPaths(document, 'envFiles', base, diagnostics) : undefined;
  const raw = (document?.raw ?? {}) as Record<string, unknown>;
  const explicitName = typeof raw.name === 'string' && STACK_NAME.test(raw.name) ? raw.name : undefined;
  const isApp = spec?.app !== undefined;
  const folder = site.folder ?? (files?.[0] && !isApp ? dirname(files[0].path) : null);
  const project =
    folder === null
      ? null
      : yield* readProject(ctx, {
          folder,
          defaultName,
          name: explicitName,
          place: wholeFile(document?.file ?? ctx.fleet?.file ?? join(folder, '.env')),
          vars: isApp ? {} : ctx.mergeVars(selection.node, document),
          ...(isApp ? {} : { files, envFiles, profiles: spec?.profiles }),
          isSwarm: (spec?.runtime ?? ctx.fleet?.value?.defaults?.runtime) === 'swarm',
          isOverlayOnNode: ctx.input.overlayNodes?.includes(selection.node) ?? false,
        });
  if (!document && !project) return [];

  const isInvalid = diagnostics.some(({ severity }) => severity === 'error');
  const hidesName =
    isInvalid &&
    (document?.raw === null || raw.name !== undefined || raw.files !== undefined || raw.envFiles !== undefined);
  // An error in the document must not turn the files that it lists into stacks of their own.
  const guessedFiles = isInvalid
    ? guessYamlPaths(document?.text ?? '').flatMap((path) => resolvePath(base, path) ?? [])
    : [];
  const jobs = yield* readJobs(
    ctx,
    project ? [project.layout.directory, ...(files && folder !== null ? [folder] : [])] : [],
  );
  const projectName = explicitName ?? project?.name ?? defaultName;
  return [
    {
      document,
      folder: site.folder,
      defaultName,
      node: selection.node,
      nodeStatus: selection.nodeStatus,
      name: toStackId(projectName, selection.node),
      projectName,
      isNameExplicit: explicitName !== undefined,
      nameOrigin: explicitName ? `\`name:\` in ${document?.file}` : (project?.nameOrigin ?? describeDefaultName(site)),
      isNameCertain: explicitName !== undefined || (!hidesName && (project?.isNameCertain ?? true)),
      place: { file: document?.file ?? project?.layout.files[0] ?? join(base, 'compose.yaml'), line: 1, column: 1 },
      project,
      listedFiles: files?.map(({ path }) => path) ?? guessedFiles,
      jobs: spec?.hooks || hasDumpJobs(spec?.backup ?? null) ? jobs : jobs.filter(isWindlassDocument),
      diagnostics: [...diagnostics, ...selection.diagnostics],
    },
  ];
}

function describeDefaultName({ folder, document }: Site): string {
  if (folder === null) return `the file name ${document?.file}`;
  return folder === '' ? "the default name of the repository's root" : `the folder ${folder}`;
}

function resolveListedPaths(
  document: Document<'Stack'>,
  key: 'files' | 'envFiles',
  base: string,
  diagnostics: Diagnostic[],
): PlacedPath[] | undefined {
  return document.value?.[key]?.flatMap((text, index) => {
    const place = document.place([key, index]);
    const path = key === 'envFiles' && text.startsWith('/') ? text : resolvePath(base, text);
    if (path !== null) return [{ path, place }];
    diagnostics.push({
      severity: 'error',
      code: 'PATH_OUTSIDE',
      summary: `\`${key}\` names ${JSON.stringify(text)}, outside the repository`,
      help: `write a path relative to ${base || '.'}/ that stays inside the repository`,
      place,
    });
    return [];
  });
}

/**
 * Tells a job file from the files that other tools, such as Kubernetes, name in the same way. A file with `schedule`
 * and `service` counts even with a wrong header, so that a mistake there does not silently drop the schedule.
 */
function isWindlassDocument(job: Document<'Job'>): boolean {
  const text = job.text ?? '';
  return /apiVersion\W+windlass\b/i.test(text) || (/^schedule:/m.test(text) && /^service:/m.test(text));
}

function* readJobs(ctx: LoadContext, folders: readonly string[]): Reading<Document<'Job'>[]> {
  const jobs: Document<'Job'>[] = [];
  for (const folder of new Set(folders))
    for (const { path, mode } of ctx.projectTree.below(folder))
      if (dirname(path) === folder && path.endsWith('.job.yaml') && mode.startsWith('100'))
        jobs.push(yield* ctx.readDocument('Job', path));
  return jobs;
}
