// Describes the environment variables that Windlass reads.

export const ENVIRONMENT: Readonly<Record<string, string>> = {
  WINDLASS_SOURCE: 'the repository, like `--source`',
  WINDLASS_SOURCE_PASSWORD: 'the password or token of an HTTP source',
  WINDLASS_STATE: 'the state directory, like `--state`',
  WINDLASS_OVERLAY: 'the overlay directory, like `--overlay`',
  WINDLASS_AGE_KEY: "the vault's age key; it takes precedence over a key file",
  WINDLASS_VAULT_TOKEN: 'the OpenBao or Vault token, unless `vault.tokenFile` is set',
  'WINDLASS_SECRET_*': 'values that `ref+env://` may read',
  'SOPS_AGE_KEY SOPS_AGE_KEY_FILE': 'age keys for SOPS files, as text or in a file',
  'DOCKER_HOST DOCKER_CONTEXT': 'the Docker engine, unless `--host` or `nodes.local.host` is set',
  'DOCKER_TLS_VERIFY DOCKER_CERT_PATH': 'TLS for the Docker engine, as for the docker client',
  DOCKER_CONFIG: 'the directory of Docker contexts and registry credentials; default: `~/.docker`',
  'AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN': 'the credentials of an S3 store that configures none',
  SSH_AUTH_SOCK: 'the SSH agent, for a source without `sshKeyFile`',
  'http_proxy https_proxy all_proxy no_proxy HTTPS_PROXY ALL_PROXY NO_PROXY': 'the proxy for git fetches',
  'SSL_CERT_FILE SSL_CERT_DIR GIT_SSL_CAINFO': 'the CA certificates for git fetches',
  XDG_STATE_HOME: 'the parent of the default state directory, except for root',
  XDG_CONFIG_HOME: 'the parent of the default SOPS key file, `sops/age/keys.txt`',
  NO_COLOR: 'disables colour',
};
