// The changes that a commit can make to a project.
import type { Choices } from './choices.ts';
import {
  describeService,
  drawInput,
  drawService,
  drawStorage,
  findHostFolder,
  IMAGE_KINDS,
  isValid,
  listActive,
  listDefects,
  type Project,
  type Service,
} from './project.ts';

export interface Edited {
  readonly project: Project;
  readonly description: string;
}

/** Changes the project in place and describes that, or returns null if it does not apply to this service. */
type Edit = (project: Project, service: Service, choices: Choices) => string | null;

const MAX_SERVICES = 4;
const SWITCHES = ['hasHealthcheck', 'isStartFirst', 'restarts', 'isInProfile'] as const;

const editInput: Edit = (_, { inputs }, choices) => {
  if (inputs.length === 0) return null;
  const input = choices.pick(inputs);
  input.version++;
  return `edit ${input.kind} ${input.name}`;
};

const moveInput: Edit = (project, { inputs }, choices) => {
  if (inputs.length === 0) return null;
  const input = choices.pick(inputs);
  const before = input.name;
  input.name = `conf${++project.counter}`;
  return `move ${input.kind} ${before} to ${input.name}`;
};

const editImage: Edit = (project, service) => {
  if (service.image === 'built on the base') return `edit the base image to version ${++project.baseVersion}`;
  return `change the image of ${service.name} to version ${++service.imageVersion}`;
};

const editNotes: Edit = (_, service) =>
  service.image === 'pulled' ? null : `edit an ignored file of ${service.name} to version ${++service.notesVersion}`;

export const EDITS = {
  edit: [
    (_, service) => `set a variable of ${service.name} to ${++service.setting}`,
    (_, service) => `set an argument of ${service.name} to ${++service.argument}`,
    editInput,
    editInput,
    editInput,
    editImage,
    editImage,
    editNotes,
    editNotes,
    (project) => `edit the README to version ${++project.readmeVersion}`,
    (project) => (project.hooks === 'none' ? null : `edit the jobs to version ${++project.jobVersion}`),
    (_, service, choices) => {
      const key = choices.pick(SWITCHES);
      service[key] = !service[key];
      return `set ${key} of ${service.name} to ${service[key]}`;
    },
    (_, service, choices) => {
      service.image = choices.pick(IMAGE_KINDS.filter((kind) => kind !== service.image));
      return `let the image of ${service.name} be ${service.image}`;
    },
    (project, service, choices) => {
      service.address = choices.pick(['none', 'dynamic', ++project.counter + 1]);
      return `set the address of ${service.name} to ${service.address}`;
    },
  ],
  rename: [
    (project, service) => {
      const before = service.name;
      service.name = before.replace(/(-\d+)?$/, `-${++project.counter}`);
      return `rename ${before} to ${service.name}`;
    },
  ],
  move: [
    moveInput,
    moveInput,
    (project, service, choices) => {
      if (!service.storage) return null;
      const storage = drawStorage(project, choices);
      const passedOn = storage.kind === 'anonymous volume' ? findHostFolder(service.storage) : undefined;
      service.storage = { ...storage, passedOn };
      return `put the data of ${service.name} in ${service.storage.kind} ${service.storage.name}`;
    },
  ],
  add: [
    (project, service, choices) => {
      const input = drawInput(project, choices);
      service.inputs.push(input);
      return `add ${input.kind} ${input.name} to ${service.name}`;
    },
    (project, _, choices) => {
      if (project.services.length >= MAX_SERVICES) return null;
      const added = drawService(project, choices, choices.pick(['stateless', 'stateful', 'one-shot']));
      project.services.push(added);
      return `add ${describeService(added)}`;
    },
    (project, { isInProfile }) => {
      if (!isInProfile || project.isProfileOn) return null;
      project.isProfileOn = true;
      return 'turn the profile on';
    },
  ],
  remove: [
    (_, service) => {
      const input = service.inputs.pop();
      return input ? `remove ${input.kind} ${input.name}` : null;
    },
    (project, service) => {
      project.services = project.services.filter((other) => other !== service);
      for (const other of project.services) if (other.dependsOn === service.id) other.dependsOn = service.dependsOn;
      return `remove ${service.name}`;
    },
    (project, { isInProfile }) => {
      if (!isInProfile || !project.isProfileOn) return null;
      project.isProfileOn = false;
      return 'turn the profile off';
    },
  ],
} satisfies Record<string, Edit[]>;

export type EditKind = keyof typeof EDITS;
export const EDIT_KINDS = Object.keys(EDITS) as EditKind[];

/** Returns a changed copy. If no edit of that kind applies, it makes a plain edit. */
export function drawEdit(before: Project, kind: EditKind, choices: Choices): Edited {
  const edits: readonly Edit[] = EDITS[kind];
  const candidates = edits.flatMap((edit) =>
    before.services.flatMap((_, index) => {
      const project = structuredClone(before);
      const description = edit(project, project.services[index]!, choices);
      return description !== null && isValid(project) ? [{ project, description }] : [];
    }),
  );
  return candidates.length > 0 ? choices.pick(candidates) : drawEdit(before, 'edit', choices);
}

/** Returns a copy that needs a deploy whatever ran before, and the service that it changed. */
export function drawRelease(before: Project, choices: Choices): Edited & { readonly service: Service } {
  const project = structuredClone(before);
  const service = choices.pick(listActive(project));
  service.setting = 100 + ++project.counter;
  return { project, service, description: `set a variable of ${service.name} to ${service.setting}` };
}

/** Returns a copy in which a service can start on its damaged data. */
export function addRepair(before: Project, { id, name }: Service, damage: string): Edited {
  const project = structuredClone(before);
  project.services.find((service) => service.id === id)!.repairs = damage;
  return { project, description: `let ${name} repair its data` };
}

export function drawDefect(before: Project, choices: Choices): Edited {
  const { project, service, description } = drawRelease(before, choices);
  project.defect = { kind: choices.pick(listDefects(project, service)), service: service.id };
  return { project, description: `${description}, with the defect "${project.defect.kind}"` };
}
