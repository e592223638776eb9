// What the client takes and returns. Fields have the API's names, and results have times as ISO 8601 text.

import type { components } from "./schema.js";

/** Every type of the OpenAPI document. */
export type Schemas = components["schemas"];

/** An integer stands for its digits. */
export type Id = string | number | bigint;
export type Channel = Schemas["Channel"];
export type State = Schemas["State"];
/** Whether a run has reached its person. */
export type RunResult = Schemas["Result"];

export interface Paging {
  pageSize?: number;
}

export interface OfTenant {
  /** Limits the call to this tenant. */
  tenant?: Id | null;
}

export interface InboxPart extends OfTenant {
  /** With `tenant`: the inbox also has the items without a tenant. */
  with_general?: boolean;
}

export interface Attachment extends Omit<Schemas["NewAttachment"], "content"> {
  content: Uint8Array;
}

/** The fields that the client converts. */
export interface Converted {
  /** The idempotency key. By default it is random, and all retries use it. */
  id?: Id | null;
  tenant?: Id | null;
  attachments?: readonly Attachment[];
  expires_at?: Date | string | null;
  send_at?: Date | string | null;
}

/** The optional fields of a notification. */
export type Fields = Omit<Schemas["NewNotification"], "channel" | "recipient" | keyof Converted> &
  Converted & { provider_variables?: Record<string, unknown> | unknown[] };
export type Notification = Fields & { channel: Channel; recipient: Id };

/** The optional fields of a finished email. */
export type EmailFields = Pick<Fields, "id" | "priority" | "labels" | "expires_at" | "callback">;

/** One person's id, or any number of them. */
export type People = Id | Iterable<Id>;

interface Audience {
  topics?: string | Iterable<string>;
  people?: People;
  /** They get nothing, such as the author of a comment. */
  exclude?: People;
}

/** The optional fields of a broadcast. */
export type BroadcastFields = Omit<Schemas["NewBroadcast"], "template" | "variables" | keyof (Converted & Audience)> &
  Omit<Converted, "attachments"> &
  Audience;

interface ConvertedForSequence extends Pick<Converted, "id" | "tenant"> {
  /** The id of the person for each role that the steps name. */
  roles?: Record<string, Id>;
}

/** The optional fields of a sequence. */
export type SequenceFields = Omit<Schemas["NewSequence"], "sequence" | "person" | "variables" | keyof ConvertedForSequence> &
  ConvertedForSequence;
/** A whole start, as `startSequences` takes it. */
export type NewSequence = SequenceFields & { sequence: string; person: Id; variables?: Fields["variables"] };
export type AcceptedSequence = Schemas["AcceptedSequence"];
export type SequenceStatus = Schemas["SequenceSummary"];
export type StepStatus = Schemas["SequenceStepStatus"];

interface ConvertedForSchedule extends Pick<Fields, "tenant" | "attachments"> {
  recipient?: Id | null;
  start?: Date | string | null;
  end?: Date | string | null;
}

/** A recurring schedule's audience, timing and content. */
export type ScheduleFields = Omit<Schemas["NewSchedule"], keyof ConvertedForSchedule> &
  ConvertedForSchedule &
  Pick<Fields, "provider_variables">;
export type Schedule = Schemas["StoredSchedule"];

export type BroadcastStatus = Schemas["BroadcastSummary"];
export type MissedRun = Schemas["MissedRun"];
export type Accepted = Schemas["AcceptedNotification"];
export type AcceptedEmail = Schemas["AcceptedEmail"];
export type Status = Schemas["NotificationStatus"];
export type Content = Schemas["NotificationContent"];
export type StatusSummary = Schemas["NotificationSummary"];
export type ReplyEvent = Schemas["SmsReply"];
export type AcknowledgedEvent = Schemas["AcknowledgedEvent"];
export type DeclinedEvent = Schemas["DeclinedEvent"];
export type CallbackEvent = Schemas["NotificationChange"] | Schemas["ResultChange"] | Schemas["OptOut"] | Schemas["Click"] | Schemas["DisabledEndpoint"] | Schemas["FailingAccount"] | ReplyEvent | AcknowledgedEvent | DeclinedEvent;
export type Suppression = Schemas["SuppressionEntry"];
export type Usage = Schemas["Usage"];
export type UsageDimension = Exclude<keyof Schemas["UsageRow"], "channel" | "messages" | "segments">;
export type Person = Schemas["StoredPerson"];
export type Links = Schemas["PersonLinks"];
export type Category = Schemas["CategorySummary"];
export type CategoryPreferences = Schemas["CategoryPreferences"];
export type Tenant = Schemas["StoredTenant"];
export type Account = Schemas["TenantAccount"];
export type Endpoint = Schemas["EndpointSummary"];
export type Delivery = Schemas["DeliverySummary"];
export type EventFields = Pick<Schemas["NewEvent"], "priority" | "labels"> & Pick<Converted, "id">;
export type InboxItem = Schemas["ListedItem"];
export type InboxPage = Schemas["InboxListing"] & { etag: string };
export type Preview = Schemas["TemplatePreview"];
export type PreviewFields = Omit<Schemas["PreviewRequest"], "channel" | "variables">;
