// Checks the documentation against the repository: links, the index, YAML examples, npm scripts and paths in the code.
import { existsSync, globSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parseAllDocuments, stringify } from 'yaml';
import { API_VERSION, KINDS, type Kind } from '../src/core/spec/kinds/registry.ts';
import { checkText } from '../src/core/spec/validate/check-document.ts';

const ROOT = resolve(import.meta.dirname, '..');
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8');
const findFiles = (...patterns: string[]): string[] =>
  globSync(patterns, { cwd: ROOT, withFileTypes: true })
    .flatMap((entry) => (entry.isFile() ? relative(ROOT, resolve(ROOT, entry.parentPath, entry.name)) : []))
    .sort();
const PAGES = findFiles('*.md', '{apps,bench,dashboard/src,deploy,docs,src,test}/**/*.md', 'fixtures/*/README.md');

const stripCodeBlocks = (text: string): string => text.replaceAll(/^ *```[\s\S]*?^ *```/gm, '');

/** Returns the anchors that GitHub and GitLab generate for the headings. */
const listAnchors = (page: string): string[] =>
  [...stripCodeBlocks(read(page)).matchAll(/^#+ (.+)$/gm)].map((match) =>
    match[1]!
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );

/** Returns the page's local links as paths from the root, with their anchors. */
const listLinks = (page: string): string[] =>
  [...stripCodeBlocks(read(page)).matchAll(/\]\(([^):]+)\)/g)].map(([, link = '']) =>
    link.startsWith('#') ? page + link : join(dirname(page), link),
  );

function isBroken(link: string): boolean {
  const [file = '', anchor] = link.split('#');
  return !existsSync(join(ROOT, file)) || (anchor !== undefined && !listAnchors(file).includes(anchor));
}

describe('links', () => {
  it.each(PAGES)('in %s lead to a file and a heading', (page) => {
    expect(listLinks(page).filter(isBroken)).toEqual([]);
  });

  it('lead from the README to the index, and from there to every page', () => {
    const listTargets = (page: string): string[] => listLinks(page).map((link) => link.replace(/#.*/, ''));
    expect(listTargets('README.md')).toContain('docs/README.md');
    const linked = listTargets('docs/README.md');
    expect(findFiles('docs/**/*.md').filter((page) => !linked.includes(page))).toEqual(['docs/README.md']);
  });

  it('in messages, comments and schemas lead to a page and a heading', () => {
    const named = findFiles('{src,dashboard/src,schemas,deploy,scripts,apps,bench}/**').flatMap((file) =>
      [...read(file).matchAll(/\bdocs\/[\w/-]+\.md(?:#[\w-]+)?/g)].map(([link]) => ({ file, link })),
    );
    expect(named.length).toBeGreaterThan(5);
    expect(named.filter(({ link }) => isBroken(link))).toEqual([]);
  });
});

describe('the maps for contributors', () => {
  const listPaths = (text: string): string[] =>
    [...text.matchAll(/`([\w.-]+\/[\w./-]*)`/g)].map(([, path = '']) => path);
  const isMissing = (...parts: string[]): boolean => !existsSync(join(ROOT, ...parts));

  it('name code and tests that exist for each feature', () => {
    const [, section = ''] = /^## Where a feature is tested$([\s\S]*?)^## /m.exec(read('CONTRIBUTING.md')) ?? [];
    const rows = section.split('\n').filter((line) => line.startsWith('| '));
    const paths = rows.slice(1).flatMap((row) => {
      const [, , code = '', tests = ''] = row.split('|');
      return [...listPaths(code).map((path) => `src/${path}`), ...listPaths(tests).map((path) => `test/${path}`)];
    });
    expect(paths.length).toBeGreaterThan(50);
    expect(paths.filter((path) => isMissing(path))).toEqual([]);
  });

  it('name files that exist in the architecture', () => {
    const paths = listPaths(read('docs/design/architecture.md'));
    expect(paths.length).toBeGreaterThan(50);
    expect(paths.filter((path) => isMissing('src', path) && isMissing(path))).toEqual([]);
  });
});

it('the pages name only npm scripts that exist', () => {
  const { scripts } = JSON.parse(read('package.json')) as { scripts: Record<string, string> };
  const named = PAGES.flatMap((page) => [...read(page).matchAll(/\bnpm (?:run |(?=test|start))([a-z][a-z:-]*)/g)]);
  expect(named.length).toBeGreaterThan(5);
  expect(named.map((match) => match[1]!).filter((name) => !(name in scripts))).toEqual([]);
});

it('the install commands name the tarball and the image of this version', () => {
  const { version } = JSON.parse(read('package.json')) as { version: string };
  expect(read('docs/install.md')).toContain(`windlass-${version}.tgz`);
  expect(read('docs/install.md')).toContain(`windlass:${version}`);
});

it('the commands that install from a URL have the flags that npm 12 requires', () => {
  const commands = PAGES.flatMap((page) => read(page).match(/npm install --global .*/g) ?? []);
  const fromUrl = commands.filter((command) => !command.includes('.tgz'));
  expect(fromUrl.length).toBeGreaterThan(3);
  expect(fromUrl.filter((command) => !command.includes('--allow-git=root --allow-remote=root'))).toEqual([]);
});

describe('YAML examples', () => {
  const YAML_BLOCK = /^( *)```yaml\n([\s\S]*?)^ *```/gm;
  const YAML_HEREDOC = /^()(?:\$ )?cat >>? ?\S+\.ya?ml <<'EOF'\n([\s\S]*?)^EOF$/gm;
  const examples = PAGES.flatMap((page) =>
    [...read(page).matchAll(YAML_BLOCK), ...read(page).matchAll(YAML_HEREDOC)].flatMap(([, , text = '']) =>
      parseAllDocuments(text).map((document) => ({ page, text, document })),
    ),
  );

  /** An excerpt has no header, so it may belong to any of the kinds that have all of its keys. */
  const guessKinds = (keys: string[]): Kind[] =>
    (['Stack', 'Fleet', 'Controller'] as const).filter((kind) => keys.every((key) => key in KINDS[kind].properties));

  it('are well-formed', () => {
    expect(examples.filter(({ document }) => document.errors.length > 0).map(({ text }) => text)).toEqual([]);
  });

  it('are valid as documents of Windlass, or as excerpts of one', () => {
    let checked = 0;
    for (const { page, text, document } of examples) {
      // `KEY` stands for a public key.
      const value = document.toJS({ reviver: (_key, item) => (item === 'KEY' ? `${'A'.repeat(43)}=` : item) });
      const kinds = value.apiVersion === API_VERSION ? [value.kind as Kind] : guessKinds(Object.keys(value));
      if (kinds.length === 0) continue;
      checked++;
      const [fewest] = kinds
        .map((kind) => checkText(kind, page, stringify({ apiVersion: API_VERSION, kind, ...value })).diagnostics)
        .sort((a, b) => a.length - b.length);
      expect.soft(fewest, `${page}:\n${text}`).toEqual([]);
    }
    expect(checked).toBeGreaterThan(20);
  });
});
