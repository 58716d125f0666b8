// Finds the stacks that a name in `dependsOn`, `integrate` or `groups` refers to.

import { mapValues } from '../../json.ts';
import { LOCAL_NODE } from '../../state/placement.ts';
import { formatStackId, getNodeName, getProjectName } from '../../state/stack-id.ts';
import type { Diagnostic, Place } from '../diagnostic.ts';
import { matchGlob } from '../glob.ts';
import { didYouMean, formatNameList } from '../suggest.ts';
import type { LoadContext } from './context.ts';
import type { Declaration } from './declaration.ts';
import type { Aliases } from './names.ts';

export interface StackLinks {
  readonly group: string | null;
  readonly integrate: Readonly<Record<string, string>>;
  readonly dependsOn: readonly string[];
  readonly diagnostics: readonly Diagnostic[];
}

const isGlob = (text: string): boolean => /[*?]/.test(text);

export class StackReferences {
  /** For each stack that is declared on several nodes, maps its ID to the IDs that it has on all of those nodes. */
  readonly copies = new Map<string, readonly string[]>();
  readonly #ctx: LoadContext;
  /** Maps each ID and alias to an ID. */
  readonly #ids: Map<string, string>;
  readonly #byProjectName = new Map<string, string[]>();

  constructor(ctx: LoadContext, declarations: readonly Declaration[], hidden: readonly string[], aliases: Aliases) {
    this.#ctx = ctx;
    const names = [...declarations.map(({ name }) => name), ...hidden];
    this.#ids = new Map([...aliases, ...names.map((name) => [name, name] as const)]);
    for (const [written, id] of this.#ids) {
      const name = getProjectName(written);
      this.#byProjectName.getOrInsert(name, []).push(id);
    }
    const bySite = new Map<string, string[]>();
    for (const { name, place } of declarations) bySite.getOrInsert(place.file, []).push(name);
    for (const ids of bySite.values())
      if (new Set(ids.map(getNodeName)).size > 1) for (const id of ids) this.copies.set(id, ids);
  }

  /** An unknown provider keeps its written name, which is reported once all stacks are loaded. */
  link({ name, node, document }: Declaration): StackLinks {
    const diagnostics: Diagnostic[] = [];
    const doc = document?.value;
    const dependsOn = (doc?.dependsOn ?? []).flatMap((written, index) => {
      const found = this.#find(written, node);
      if (document && this.#isAmbiguous(found))
        diagnostics.push(stackAmbiguous(written, found, document.place(['dependsOn', index])));
      return found.length === 0 ? [written] : found;
    });
    const integrate = mapValues(doc?.integrate ?? {}, (written) => this.#find(written, node)[0] ?? written);
    return { group: doc?.group ?? this.#findGroup(name, diagnostics), integrate, dependsOn, diagnostics };
  }

  warnAboutUnknownMembers(): Diagnostic[] {
    const names = [...new Set(this.#ids.values())];
    return Object.entries(this.#ctx.fleet?.value?.groups ?? {}).flatMap(([group, members]) =>
      members
        .filter((member) => !isGlob(member) && this.#find(member, LOCAL_NODE).length === 0)
        .map(
          (member): Diagnostic => ({
            severity: 'warning',
            code: 'GROUP_WITHOUT_STACK',
            summary: `the group \`${group}\` lists the unknown stack \`${member}\``,
            detail: `expected one of ${formatNameList(names)}`,
            ...didYouMean(member, member.includes('@') ? names : names.map(getProjectName)),
            place: { file: 'fleet.yaml', line: 0, column: 0 },
          }),
        ),
    );
  }

  /** A bare name is the stack on `node`, or else every stack of that name. */
  #find(written: string, node: string): readonly string[] {
    const isBare = !written.includes('@');
    const id = this.#ids.get(formatStackId(getProjectName(written), isBare ? node : getNodeName(written)));
    if (id !== undefined) return [id];
    return isBare ? (this.#byProjectName.get(written) ?? []) : [];
  }

  #isAmbiguous([first = '', ...others]: readonly string[]): boolean {
    return others.some((id) => !this.copies.get(first)?.includes(id));
  }

  /**
   * Finds the stack's group in fleet.yaml. A group gives access to its secrets, so a member without `@NODE` that
   * matches two different stacks is an error.
   */
  #findGroup(id: string, diagnostics: Diagnostic[]): string | null {
    const { fleet } = this.#ctx;
    if (!fleet?.value) return null;
    for (const [group, members] of Object.entries(fleet.value.groups ?? {}))
      for (const [index, member] of members.entries()) {
        const isBare = !member.includes('@');
        if (isGlob(member)) {
          if (matchGlob(member, isBare ? getProjectName(id) : `${getProjectName(id)}@${getNodeName(id)}`)) return group;
          continue;
        }
        const found = this.#find(member, LOCAL_NODE);
        if (!found.some((other) => other === id || (isBare && this.copies.get(other)?.includes(id)))) continue;
        if (this.#isAmbiguous(found))
          diagnostics.push(stackAmbiguous(member, found, fleet.place(['groups', group, index])));
        return group;
      }
    return null;
  }
}

const stackAmbiguous = (name: string, found: readonly string[], place: Place): Diagnostic => ({
  severity: 'error',
  code: 'NAME_AMBIGUOUS',
  summary: `several stacks are named \`${name}\``,
  detail: `expected one of ${formatNameList([...found].sort())}`,
  help: `write \`${name}@NODE\``,
  place,
});
