// Checks the README and docs/ against the code: npm scripts, example documents and links.
import { existsSync, globSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import type { Kind } from '../src/core/spec/kinds/registry.ts';
import { checkText } from '../src/core/spec/validate/check-document.ts';

const ROOT = resolve(import.meta.dirname, '..');
const read = (page: string): string => readFileSync(join(ROOT, page), 'utf8');
const PAGES = globSync(['README.md', 'docs/*.md'], { cwd: ROOT }).sort();
const MARKDOWN_FILES = globSync(['*.md', '{apps,docs,src}/**/*.md', 'fixtures/*/README.md'], { cwd: ROOT }).sort();
const ALL = PAGES.map(read).join('\n');

const stripCodeBlocks = (text: string): string => text.replaceAll(/^```[\s\S]*?^```/gm, '');

/** Returns the anchors that GitHub and GitLab generate for the headings. */
const listAnchors = (text: string): readonly string[] =>
  [...stripCodeBlocks(text).matchAll(/^#+ (.+)$/gm)].map((match) =>
    match[1]!
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );

describe('the README and its pages', () => {
  it('name only npm scripts that exist', () => {
    const { scripts } = JSON.parse(read('package.json')) as { scripts: Record<string, string> };
    const named = [...ALL.matchAll(/npm (?:run )?(?!(?:ci|install|pack|root)\b)([a-z:]+)\b/g)].map(
      (match) => match[1]!,
    );
    expect(named.length).toBeGreaterThan(5);
    expect(named.filter((name) => !(name in scripts))).toEqual([]);
  });

  it('are all linked from the README', () => {
    const readme = read('README.md');
    expect(PAGES.filter((page) => page !== 'README.md' && !readme.includes(`](${page})`))).toEqual([]);
  });

  it('show only documents that are valid', () => {
    const documents = [...ALL.matchAll(/```yaml\n((?:# .*\n)?apiVersion: windlass\/v1\nkind: (\w+)\n[\s\S]*?)```/g)];
    expect(documents.length).toBeGreaterThan(8);
    for (const [, text = '', kind] of documents)
      expect(checkText(kind as Kind, 'README.md', text).diagnostics, text).toEqual([]);
  });

  it('show only parts of windlass.yaml that are valid', () => {
    const parts = [...ALL.matchAll(/```yaml\n((?:# windlass\.yaml\n)?archives:\n[\s\S]*?)```/g)];
    expect(parts.length).toBe(2);
    for (const [, text = ''] of parts) {
      const whole = `apiVersion: windlass/v1\nkind: Controller\n${text.replace('[KEY]', `[${'A'.repeat(43)}=]`)}`;
      expect(checkText('Controller', 'windlass.yaml', whole).diagnostics, text).toEqual([]);
    }
  });

  it.each(MARKDOWN_FILES)('%s has no broken links', (page) => {
    for (const [, link = ''] of stripCodeBlocks(read(page)).matchAll(/\]\(([^):]+)\)/g)) {
      const [file = '', anchor] = link.split('#');
      const target = file === '' ? page : join(dirname(page), file);
      expect(existsSync(join(ROOT, target)), link).toBe(true);
      if (anchor !== undefined) expect(listAnchors(read(target)), link).toContain(anchor);
    }
  });
});
