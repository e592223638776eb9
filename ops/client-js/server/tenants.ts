// Tenants: customer organizations or brands.

import { idSegment } from "./encoding.js";
import { PAGE_SIZE, type Transport, paged } from "./transport.js";
import type { Id, Paging, Schemas, Tenant } from "./types.js";

const path = (id: Id) => `/tenants/${idSegment(id)}`;

/** `client.tenants`. The key needs the scope `tenants`. */
export class Tenants {
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Stores a tenant. Fields that are left out are removed. */
  async put(id: Id, fields: Schemas["TenantFields"] = {}): Promise<Tenant> {
    return this.#transport.call("PUT", path(id), { body: fields });
  }

  /** Changes only the given fields, properties and preferences; null removes one. Rejects with `NotFound`. */
  async update(id: Id, changes: Schemas["TenantChanges"]): Promise<Tenant> {
    return this.#transport.call("PATCH", path(id), { body: changes });
  }

  /** Returns a stored tenant. Rejects with `NotFound`. */
  async get(id: Id): Promise<Tenant> {
    return this.#transport.call("GET", path(id));
  }

  /** Deletes a tenant, if it exists. Its runs and messages that still wait are skipped. */
  async delete(id: Id): Promise<void> {
    await this.#transport.call("DELETE", path(id));
  }

  /** Iterates over the tenants in the order of their ids, and fetches pages as needed. */
  list({ pageSize: limit = PAGE_SIZE }: Paging = {}): AsyncGenerator<Tenant, void> {
    return paged(
      (cursor) => this.#transport.call<Schemas["TenantPage"]>("GET", "/tenants", { query: { limit, cursor } }),
      (page) => page.tenants,
    );
  }
}
