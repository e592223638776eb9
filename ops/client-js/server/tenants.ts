// Tenants: customer organizations or brands.

import { idSegment, segment } from "./encoding.js";
import { PAGE_SIZE, type Transport, paged } from "./transport.js";
import type { Account, Id, Paging, Schemas, Tenant } from "./types.js";

const path = (id: Id) => `/tenants/${idSegment(id)}`;
const accountPath = (id: Id, provider: string) => `${path(id)}/accounts/${segment(provider)}`;
const textsPath = (id: Id, template: string, language: string) => `${path(id)}/texts/${segment(template)}/${segment(language)}`;

/** `client.tenants`. The key needs the scope `tenants`, and for accounts `accounts`. */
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

  /** Stores the account through which a tenant sends. Without `secrets`, it keeps them. Rejects with `NotFound`. */
  async setAccount(id: Id, provider: string, fields: Schemas["AccountFields"]): Promise<Account> {
    return this.#transport.call("PUT", accountPath(id, provider), { body: fields });
  }

  /** Returns a tenant's account at a provider, without its secrets. Rejects with `NotFound`. */
  async account(id: Id, provider: string): Promise<Account> {
    return this.#transport.call("GET", accountPath(id, provider));
  }

  /** Returns all accounts of a tenant. Rejects with `NotFound`. */
  async accounts(id: Id): Promise<Account[]> {
    return (await this.#transport.call<Schemas["AccountList"]>("GET", `${path(id)}/accounts`)).accounts;
  }

  /** Deletes an account, if it exists. The messages that are queued for it fail. */
  async deleteAccount(id: Id, provider: string): Promise<void> {
    await this.#transport.call("DELETE", accountPath(id, provider));
  }

  /** Replaces a tenant's texts for a template and a language, and previews them. Rejects with `NotFound`. */
  async setTexts(id: Id, template: string, language: string, texts: Record<string, string>): Promise<Schemas["TextsWithPreviews"]> {
    return this.#transport.call("PUT", textsPath(id, template, language), { body: { texts } });
  }

  /** Returns a tenant's own texts. Rejects with `NotFound` if it has none. */
  async texts(id: Id, template: string, language: string): Promise<Schemas["StoredTexts"]> {
    return this.#transport.call("GET", textsPath(id, template, language));
  }

  /** Deletes a tenant's texts, if it has any, so that it gets the defaults. */
  async deleteTexts(id: Id, template: string, language: string): Promise<void> {
    await this.#transport.call("DELETE", textsPath(id, template, language));
  }

  /** Iterates over the tenants in the order of their ids, and fetches pages as needed. */
  list({ pageSize: limit = PAGE_SIZE }: Paging = {}): AsyncGenerator<Tenant, void> {
    return paged(
      (cursor) => this.#transport.call<Schemas["TenantPage"]>("GET", "/tenants", { query: { limit, cursor } }),
      (page) => page.tenants,
    );
  }
}
