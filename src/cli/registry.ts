// Lists every command, in the order in which the help shows them.

import type { Command } from './command.ts';
import { acceptStore } from './commands/backups/accept.ts';
import * as backups from './commands/backups/backups.ts';
import { checkStores } from './commands/backups/check.ts';
import { coverage } from './commands/backups/coverage.ts';
import { backup } from './commands/backups/create.ts';
import { drill } from './commands/backups/drill.ts';
import { extractFiles, listFiles } from './commands/backups/files.ts';
import { openBackup } from './commands/backups/open.ts';
import { protect } from './commands/backups/protect.ts';
import * as backupsRemove from './commands/backups/remove.ts';
import * as replicas from './commands/backups/replicas.ts';
import * as backupsTransfer from './commands/backups/transfer.ts';
import { verify as verifyBackups } from './commands/backups/verify.ts';
import { command as apply } from './commands/deploy/apply.ts';
import { command as diff } from './commands/deploy/diff.ts';
import { command as plan } from './commands/deploy/plan.ts';
import { command as prune } from './commands/deploy/prune.ts';
import { command as reconcile } from './commands/deploy/reconcile.ts';
import { command as rehearse } from './commands/deploy/rehearse.ts';
import { command as resolve } from './commands/deploy/resolve.ts';
import { command as rollback } from './commands/deploy/rollback.ts';
import { command as run } from './commands/deploy/run.ts';
import * as catalog from './commands/fleet/catalog.ts';
import { command as check } from './commands/fleet/check.ts';
import { command as init } from './commands/fleet/init.ts';
import { command as render } from './commands/fleet/render.ts';
import { command as schema } from './commands/fleet/schema.ts';
import { command as validate } from './commands/fleet/validate.ts';
import * as hookLog from './commands/hooks/log.ts';
import * as hookRun from './commands/hooks/run.ts';
import * as hooks from './commands/hooks/show.ts';
import * as approval from './commands/requests/approve.ts';
import { command as requests } from './commands/requests/list.ts';
import * as request from './commands/requests/request.ts';
import { command as standby } from './commands/requests/standby.ts';
import { command as setup } from './commands/setup/setup.ts';
import { command as acknowledge } from './commands/stack/acknowledge.ts';
import { command as cancel } from './commands/stack/cancel.ts';
import { command as exec } from './commands/stack/exec.ts';
import * as job from './commands/stack/job.ts';
import * as stack from './commands/stack/lifecycle.ts';
import { command as resume } from './commands/stack/resume.ts';
import { command as saveValues } from './commands/stack/save-values.ts';
import { command as suspend } from './commands/stack/suspend.ts';
import { command as unlock } from './commands/stack/unlock.ts';
import { command as events } from './commands/status/events.ts';
import { command as get } from './commands/status/get.ts';
import { command as history } from './commands/status/history.ts';
import { command as logs } from './commands/status/logs.ts';
import { command as trace } from './commands/status/trace.ts';
import { command as wait } from './commands/status/wait.ts';
import { command as bootstrap } from './commands/system/bootstrap.ts';
import { command as completion } from './commands/system/completion.ts';
import { command as doctor } from './commands/system/doctor.ts';
import { command as explain } from './commands/system/explain.ts';
import * as nodes from './commands/system/nodes.ts';
import * as notify from './commands/system/notify.ts';
import { command as recoveryKit } from './commands/system/recovery-kit.ts';
import * as sessions from './commands/system/sessions.ts';
import { accept } from './commands/trust/accept.ts';
import { init as initTrust } from './commands/trust/init.ts';
import { policy } from './commands/trust/policy.ts';
import { status as trustStatus } from './commands/trust/status.ts';
import { verify } from './commands/trust/verify.ts';
import { copy } from './commands/vault/copy.ts';
import { refresh } from './commands/vault/refresh.ts';
import { set } from './commands/vault/set.ts';
import { exportVault, importVault } from './commands/vault/transfer.ts';
import * as vault from './commands/vault/vault.ts';

export const COMMANDS: readonly Command[] = [
  init,
  setup,
  validate,
  render,
  plan,
  apply,
  run,
  get,
  diff,
  wait,
  reconcile,
  history,
  events,
  trace,
  logs,
  suspend,
  resume,
  rehearse,
  rollback,
  resolve,
  prune,
  stack.start,
  stack.stop,
  stack.restart,
  stack.scale,
  cancel,
  exec,
  acknowledge,
  saveValues,
  hookRun.test,
  hooks.show,
  hooks.graph,
  hookRun.run,
  hookLog.log,
  job.run,
  job.log,
  protect,
  backup,
  backups.list,
  backups.show,
  listFiles,
  extractFiles,
  openBackup,
  coverage,
  verifyBackups,
  drill,
  backupsRemove.prune,
  backupsRemove.remove,
  backupsTransfer.exportArchive,
  backupsTransfer.importArchive,
  replicas.replicate,
  replicas.fetchArchive,
  checkStores,
  acceptStore,
  recoveryKit,
  bootstrap,
  request.restore,
  request.recover,
  request.clone,
  request.move,
  request.upgrade,
  request.purge,
  approval.signRequest,
  approval.approve,
  approval.reject,
  approval.withdraw,
  initTrust,
  policy,
  accept,
  trustStatus,
  verify,
  requests,
  standby,
  check,
  set,
  vault.get,
  vault.list,
  vault.rm,
  copy,
  refresh,
  vault.key,
  exportVault,
  importVault,
  catalog.list,
  catalog.show,
  schema,
  explain,
  unlock,
  nodes.list,
  nodes.accept,
  notify.test,
  sessions.list,
  sessions.revoke,
  doctor,
  completion,
];
