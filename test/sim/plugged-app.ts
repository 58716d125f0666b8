// Builds an app with a secret, a volume and an interface for plugs, for tests that need a group of integrated stacks.

export interface PluggedApp {
  /** Extra lines for app.yaml. */
  readonly more?: string;
  /** Extra variables for the service, each preceded by a comma. */
  readonly environment?: string;
  /** Extra lines for the service definition. */
  readonly service?: string;
}

export const pluggedApp = (
  name: string,
  { more = '', environment = '', service = '' }: PluggedApp = {},
): Record<string, string> => ({
  [`apps/${name}/app.yaml`]: `apiVersion: windlass/v1
kind: App
version: "1"
vars: { secret: { secret: true } }
provides: { it: { host: "{{ stack.name }}", password: "{{ vars.secret }}" } }
${more}`,
  [`apps/${name}/compose.yaml`]: `services:
  ${name}:
    image: windlass-test/busybox:1
${service}    environment: { SECRET: "{{ vars.secret }}"${environment} }
    volumes: ["data:/data"]
volumes: { data: {} }
`,
});

/** Returns the variables through which a service uses a plug's provider. */
export const uses = (plug: string): string =>
  `, HOST: "{{ plugs.${plug}.host }}", PASSWORD: "{{ plugs.${plug}.password }}"`;
