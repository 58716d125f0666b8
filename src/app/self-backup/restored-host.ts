// What `windlass bootstrap` needs of a host whose controller it has restored, to lead the rest of the recovery.
import type { App } from '../app.ts';
import type { ServicePlan } from '../setup/setup-host.ts';

export interface CheckoutPlan {
  readonly folder: string;
  /** Whether the folder is a checkout already, which then stays as it is. */
  readonly exists: boolean;
  /** The repository, without a login. */
  readonly url: string;
  readonly owner: { readonly name: string; readonly uid: number; readonly gid: number; readonly home: string };
  /** Whether the owner gets a copy of the controller's SSH key, should they have no access of their own. */
  readonly mayShareKey: boolean;
}

export interface RestoredHost {
  readonly app: App;
  /** `folder` is the user's choice, as an absolute path. */
  planCheckout(folder: string | undefined): Promise<CheckoutPlan>;
  /** Replaces no file in the folder, and can be repeated after a crash. Returns warnings. */
  cloneCheckout(plan: CheckoutPlan): Promise<readonly string[]>;
  /** Runs `work` with the checkout as the working directory. */
  inCheckout<T>(plan: CheckoutPlan, work: () => Promise<T>): Promise<T>;
  /** Tells `windlass request` in the checkout which key file to sign with. */
  recordSigningKey(plan: CheckoutPlan, file: string): Promise<void>;
  /** Returns a reason instead of a plan if a service could not run this controller. */
  planService(): Promise<ServicePlan | { readonly obstacle: string }>;
  /** Returns once the controller runs. */
  startService(plan: ServicePlan): Promise<void>;
  close(): Promise<void>;
}
