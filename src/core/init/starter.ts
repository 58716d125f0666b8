// The files that `windlass init` writes into a repository without Compose projects.

export const STARTER_FILES: Readonly<Record<string, string>> = {
  'fleet.yaml': `# Stack discovery and the defaults for all stacks. \`windlass schema Fleet\` prints all keys.
apiVersion: windlass/v1
kind: Fleet
`,
  'stacks/hello/compose.yaml': `services:
  web:
    image: nginx:1
    ports: ["127.0.0.1:8080:80"]
    volumes: ["./index.html:/usr/share/nginx/html/index.html:ro"]
`,
  'stacks/hello/index.html': '<h1>Hello from git</h1>\n',
};
