// Tenants' webhook endpoints.

import { idSegment, segment } from "./encoding.js";
import { PAGE_SIZE, type Transport, paged } from "./transport.js";
import type { Accepted, Delivery, Endpoint, Id, Paging, Schemas } from "./types.js";

const all = (tenant: Id) => `/tenants/${idSegment(tenant, "tenant")}/endpoints`;
const one = (tenant: Id, id: string) => `${all(tenant)}/${segment(id)}`;
const newId = () => `ep_${crypto.randomUUID().replaceAll("-", "")}`;
const newSecret = () => `whsec_${btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(32))))}`;

/**
 * `client.endpoints`. The key needs the scope `endpoints`. Methods reject with `NotFound`.
 *
 * Ids and secrets are generated here, so that a retry makes no second one.
 */
export class Endpoints {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Stores an endpoint, and returns it with its secret. `profile` names a chat service. */
  async create(tenant: Id, url: string, fields: Omit<Schemas["NewEndpoint"], "url"> = {}): Promise<Endpoint> {
    const secret = fields.secret ?? (fields.profile ? undefined : newSecret());
    return this.#transport.call("POST", all(tenant), { body: { ...fields, url, id: fields.id ?? newId(), secret } });
  }

  /** Returns an endpoint, without its secret. */
  async get(tenant: Id, id: string): Promise<Endpoint> {
    return this.#transport.call("GET", one(tenant, id));
  }

  /** Returns a tenant's endpoints, oldest first. */
  async list(tenant: Id): Promise<Endpoint[]> {
    return (await this.#transport.call<Schemas["EndpointList"]>("GET", all(tenant))).endpoints;
  }

  /** Changes the given fields. Retries that wait use the new URL. A new scheme, host or port drops headers and success codes. */
  async update(tenant: Id, id: string, changes: Schemas["EndpointChanges"]): Promise<Endpoint> {
    return this.#transport.call("PATCH", one(tenant, id), { body: changes });
  }

  /** Deletes an endpoint, if it exists. Its deliveries that still wait are skipped. */
  async delete(tenant: Id, id: string): Promise<void> {
    await this.#transport.call("DELETE", one(tenant, id));
  }

  /** Returns the endpoint with a new secret. The old secret also signs deliveries for a day, unless `end_old` is set. */
  async rotate(tenant: Id, id: string, rotation: Schemas["Rotation"] = {}): Promise<Endpoint> {
    const body = { ...rotation, secret: rotation.secret ?? newSecret() };
    return this.#transport.call("POST", `${one(tenant, id)}/rotate`, { body });
  }

  /** Returns an endpoint's secret. The key needs the scope `secrets`, and the read is audit-logged. */
  async secret(tenant: Id, id: string): Promise<string | null> {
    return (await this.#transport.call<Schemas["EndpointSecret"]>("GET", `${one(tenant, id)}/secret`)).secret;
  }

  /** Sends an event of the type `endpoint.test` to this endpoint alone, even if it is disabled. */
  async test(tenant: Id, id: string): Promise<Accepted> {
    return this.#transport.call("POST", `${one(tenant, id)}/test`);
  }

  /** Iterates over an endpoint's deliveries, newest first, and fetches pages as needed. */
  deliveries(tenant: Id, id: string, { pageSize: limit = PAGE_SIZE }: Paging = {}): AsyncGenerator<Delivery, void> {
    return paged(
      (cursor) => this.#transport.call<Schemas["DeliveryPage"]>("GET", `${one(tenant, id)}/deliveries`, { query: { limit, cursor } }),
      (page) => page.deliveries,
    );
  }

  /**
   * Resends the failed and missed deliveries `since` a time, or one `delivery`, and returns their number.
   * Deliveries that wait for a retry are sent at once too. One call takes up to 1,000 that have ended.
   */
  async resend(
    tenant: Id,
    id: string,
    { since, delivery }: { since: Date | string; delivery?: never } | { delivery: string; since?: never },
  ): Promise<number> {
    return (await this.#transport.call<Schemas["ResendResult"]>("POST", `${one(tenant, id)}/resend`, { body: { since, delivery } })).resent;
  }
}
