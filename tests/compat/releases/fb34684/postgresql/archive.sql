CREATE TABLE public.actions (
    seq bigint NOT NULL,
    at bigint NOT NULL,
    actor text NOT NULL,
    action text NOT NULL,
    subject text NOT NULL COLLATE pg_catalog."C",
    detail text NOT NULL
);
CREATE SEQUENCE public.actions_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.actions_seq_seq OWNED BY public.actions.seq;
CREATE TABLE public.activity (
    at bigint NOT NULL,
    channel text NOT NULL COLLATE pg_catalog."C",
    provider text NOT NULL COLLATE pg_catalog."C",
    state character varying(16) NOT NULL COLLATE pg_catalog."C",
    count bigint NOT NULL,
    seconds double precision NOT NULL
);
CREATE TABLE public.alembic_version (
    version_num character varying(32) NOT NULL
);
CREATE TABLE public.batch_rows (
    batch character varying(96) NOT NULL,
    number bigint NOT NULL,
    id character varying(128) NOT NULL,
    error text
);
CREATE TABLE public.batches (
    name character varying(96) NOT NULL,
    state character varying(32) NOT NULL,
    source text NOT NULL,
    corrections text,
    fingerprint text NOT NULL,
    rate double precision NOT NULL,
    total bigint,
    cursor bigint NOT NULL,
    published text NOT NULL,
    rejected bigint NOT NULL,
    failed integer NOT NULL,
    repeats bigint NOT NULL,
    actor text NOT NULL,
    owner text,
    beat_at bigint,
    created_at bigint NOT NULL,
    changed_at bigint NOT NULL
);
CREATE TABLE public.callbacks (
    seq bigint NOT NULL,
    id character varying(128) NOT NULL COLLATE pg_catalog."C",
    generation integer NOT NULL,
    name text NOT NULL COLLATE pg_catalog."C",
    channel text NOT NULL,
    state character varying(16) NOT NULL,
    at bigint NOT NULL,
    webhook text NOT NULL,
    published_at bigint
);
CREATE SEQUENCE public.callbacks_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.callbacks_seq_seq OWNED BY public.callbacks.seq;
CREATE TABLE public.dead_labels (
    name character varying(64) NOT NULL COLLATE pg_catalog."C",
    value character varying(256) NOT NULL COLLATE pg_catalog."C",
    dead_at bigint NOT NULL,
    dead_seq bigint NOT NULL
);
CREATE TABLE public.dead_letters (
    seq bigint NOT NULL,
    identity character varying(64) NOT NULL COLLATE pg_catalog."C",
    id character varying(128) COLLATE pg_catalog."C",
    generation integer NOT NULL,
    attempt integer NOT NULL,
    digest text,
    channel text COLLATE pg_catalog."C",
    priority text,
    recipient text,
    provider text COLLATE pg_catalog."C",
    reason text NOT NULL COLLATE pg_catalog."C",
    detail text NOT NULL,
    notification text,
    attempts text NOT NULL,
    labels text NOT NULL,
    headers text NOT NULL,
    raw bytea,
    trace text,
    first_queued bigint,
    dead_at bigint NOT NULL,
    archived_at bigint NOT NULL,
    count integer NOT NULL,
    state character varying(16) NOT NULL COLLATE pg_catalog."C",
    code text COLLATE pg_catalog."C",
    template text COLLATE pg_catalog."C",
    batch text COLLATE pg_catalog."C",
    schedule text COLLATE pg_catalog."C",
    recipient_key character varying(32) COLLATE pg_catalog."C",
    words text
);
CREATE SEQUENCE public.dead_letters_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.dead_letters_seq_seq OWNED BY public.dead_letters.seq;
CREATE TABLE public.erasure_keys (
    name character varying(16) NOT NULL,
    value text NOT NULL
);
CREATE TABLE public.erasures (
    seq bigint NOT NULL,
    at bigint NOT NULL,
    actor text NOT NULL,
    proof character varying(64) NOT NULL,
    letters integer NOT NULL,
    details text NOT NULL
);
CREATE SEQUENCE public.erasures_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.erasures_seq_seq OWNED BY public.erasures.seq;
CREATE TABLE public.meta (
    name character varying(64) NOT NULL,
    value bigint NOT NULL
);
CREATE TABLE public.notification_labels (
    label bigint NOT NULL,
    state character varying(16) NOT NULL COLLATE pg_catalog."C",
    channel text NOT NULL COLLATE pg_catalog."C",
    created_at bigint NOT NULL,
    seq bigint NOT NULL
);
CREATE TABLE public.notifications (
    seq bigint NOT NULL,
    change bigint NOT NULL,
    created_at bigint NOT NULL,
    changed_at bigint NOT NULL,
    sent_at bigint,
    generation integer NOT NULL,
    latest boolean NOT NULL,
    id character varying(128) NOT NULL COLLATE pg_catalog."C",
    application character varying(128) COLLATE pg_catalog."C",
    state character varying(16) NOT NULL COLLATE pg_catalog."C",
    channel text NOT NULL COLLATE pg_catalog."C",
    priority text NOT NULL,
    recipient text NOT NULL,
    recipient_key character varying(32) NOT NULL COLLATE pg_catalog."C",
    template text COLLATE pg_catalog."C",
    callback text,
    provider text COLLATE pg_catalog."C",
    provider_id text COLLATE pg_catalog."C",
    reason text,
    code text,
    labels text NOT NULL,
    attempts text NOT NULL
);
CREATE TABLE public.receipts (
    identity character varying(32) NOT NULL COLLATE pg_catalog."C",
    id text COLLATE pg_catalog."C",
    generation integer,
    channel text NOT NULL,
    provider text NOT NULL,
    provider_id text COLLATE pg_catalog."C",
    state character varying(16) NOT NULL,
    code text NOT NULL,
    reason text NOT NULL,
    detail text NOT NULL,
    suppress boolean NOT NULL,
    at bigint NOT NULL,
    received_at bigint NOT NULL,
    unmatched boolean NOT NULL,
    stray boolean NOT NULL,
    due boolean NOT NULL
);
CREATE TABLE public.replay_letters (
    batch character varying(96) NOT NULL,
    number bigint NOT NULL,
    dead_seq bigint NOT NULL,
    id character varying(128),
    generation integer,
    result character varying(32),
    other character varying(96),
    note text NOT NULL,
    at bigint
);
CREATE TABLE public.reveals (
    seq bigint NOT NULL,
    at bigint NOT NULL,
    actor text NOT NULL,
    what text NOT NULL,
    letters integer NOT NULL
);
CREATE SEQUENCE public.reveals_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.reveals_seq_seq OWNED BY public.reveals.seq;
ALTER TABLE ONLY public.actions ALTER COLUMN seq SET DEFAULT nextval('public.actions_seq_seq'::regclass);
ALTER TABLE ONLY public.callbacks ALTER COLUMN seq SET DEFAULT nextval('public.callbacks_seq_seq'::regclass);
ALTER TABLE ONLY public.dead_letters ALTER COLUMN seq SET DEFAULT nextval('public.dead_letters_seq_seq'::regclass);
ALTER TABLE ONLY public.erasures ALTER COLUMN seq SET DEFAULT nextval('public.erasures_seq_seq'::regclass);
ALTER TABLE ONLY public.reveals ALTER COLUMN seq SET DEFAULT nextval('public.reveals_seq_seq'::regclass);
INSERT INTO public.activity VALUES (1798231500000000, 'sms', 'sandbox-sms', 'waiting', 1, 0.796742);
INSERT INTO public.activity VALUES (1798231500000000, 'sms', 'sandbox-sms', 'unknown', 1, 0.739426);
INSERT INTO public.activity VALUES (1798231500000000, 'email', 'sandbox-mail', 'failed', 1, 1.641589);
INSERT INTO public.activity VALUES (1798231500000000, 'webhook', 'webhook', 'failed', 1, 2.143412);
INSERT INTO public.activity VALUES (1798231500000000, 'webhook', 'webhook', 'waiting', 1, 1.327691);
INSERT INTO public.activity VALUES (1798231500000000, 'sms', '', 'failed', 1, 0.781169);
INSERT INTO public.activity VALUES (1798231500000000, 'sms', 'sandbox-sms', 'failed', 9, 12.975043);
INSERT INTO public.activity VALUES (1798231500000000, 'webhook', 'callback-shop', 'sent', 1, 1.495675);
INSERT INTO public.activity VALUES (1798231500000000, 'sms', 'sandbox-sms', 'sent', 22, 24.863081);
INSERT INTO public.activity VALUES (1798231500000000, 'sms', 'sandbox-sms', 'delivered', 22, 26.158958);
INSERT INTO public.activity VALUES (1798231500000000, 'webhook', 'webhook', 'sent', 3, 1.343742);
INSERT INTO public.alembic_version VALUES ('2');
INSERT INTO public.batches VALUES ('spring', 'published', '{"path": "/srv/notify/spring.csv", "encoding": "", "defaults": {}}', NULL, '8b732ec03b1ab1b5eef554700621a3c38384432c31eaeb961afd556df25ca78e', 0, 3, 4, '{"sms": 2}', 1, 0, 0, 'root', NULL, 1798231692832726, 1798231692038827, 1798231692902688);
INSERT INTO public.batches VALUES ('slow-replay', 'published', '{"replay": {"wanted": {"state": "open", "labels": ["group=many"]}, "edits": {}, "terms": {"unknown": false, "priority": "normal", "rate": 0.0, "most_generations": null, "breaker_closed": false, "cancelled": false, "edits": {"provider": "", "expires_in": null}}}}', NULL, '43a07368d5e93ed8356bfbfef291150d7928681f42f3ddb2ab837833e8f11aee', 0, 4, 4, '{"sms": 4}', 0, 0, 0, 'root', NULL, 1798231721400844, 1798231719356107, 1798231721467347);
INSERT INTO public.batches VALUES ('first-replay', 'published', '{"replay": {"wanted": {"letters": 1}, "edits": {}, "terms": {"unknown": false, "priority": "normal", "rate": 0.0, "most_generations": null, "breaker_closed": false, "cancelled": true, "edits": {"provider": "", "expires_in": null}}}}', NULL, '5a54f8b766ad0207957ebab5de68280296cc5f531b75c3dbe653769aebc7a775', 0, 1, 1, '{"sms": 1}', 0, 0, 0, 'root', NULL, 1798231704135864, 1798231700486741, 1798231704219967);
INSERT INTO public.batches VALUES ('winter', 'paused', '{"path": "/srv/notify/winter.csv", "encoding": "", "defaults": {"template": "code"}}', NULL, 'd3f161d7442f611abefb079b9dc82e5bc2ee488d37e9c80c9c573a2abb9877c0', 1, 20, 12, '{"sms": 11}', 0, 0, 0, 'root', NULL, 1798231774047916, 1798231762716084, 1798231774240761);
INSERT INTO public.batches VALUES ('schedule-monthly-20261225T205001522039Z', 'published', '{"schedule": "monthly", "planned": "2026-12-25T20:50:01.522039+00:00", "definition": "{\"cron\":\"0 10 1 * *\",\"name\":\"monthly\",\"file\":\"/srv/notify/customers.csv\",\"channel\":\"sms\",\"body\":\"Monthly\"}"}', NULL, '0e50d6adbeca889eb307c29ebdd8cf814bfea34a2b8d7d844f98ab4eef06b74e', 0, 2, 3, '{"sms": 2}', 0, 0, 0, 'schedule', NULL, 1798231803211140, 1798231802637334, 1798231803288231);
INSERT INTO public.callbacks VALUES (2, 'shop:order-1', 1, 'shop', 'sms', 'delivered', 1798231694505782, '{"v": 1, "channel": "webhook", "recipient": "https://shop.callback.invalid/", "id": "status:7da7eac3d6d4e3adf467a2da20b12d3e", "priority": "normal", "data": {"type": "notification.delivered", "timestamp": "2026-12-25T20:48:14.505782+00:00", "data": {"id": "shop:order-1", "state": "delivered", "sequence": 15, "at": "2026-12-25T20:48:14.505782+00:00", "channel": "sms", "provider": "sandbox-sms", "reason": null, "code": null, "generation": 1, "labels": {}}}, "labels": {"callback": "shop"}, "created_at": "2026-12-25T20:48:14.505782+00:00"}', 1798231696731933);
INSERT INTO public.dead_labels VALUES ('order', '7', 1798231669148009, 1);
INSERT INTO public.dead_labels VALUES ('order', '7', 1798231671740352, 2);
INSERT INTO public.dead_labels VALUES ('order', '7', 1798231672762578, 3);
INSERT INTO public.dead_labels VALUES ('group', 'many', 1798231675715703, 5);
INSERT INTO public.dead_labels VALUES ('order', '7', 1798231676054522, 6);
INSERT INTO public.dead_labels VALUES ('group', 'many', 1798231676431278, 7);
INSERT INTO public.dead_labels VALUES ('group', 'many', 1798231677810432, 8);
INSERT INTO public.dead_labels VALUES ('group', 'many', 1798231678712884, 9);
INSERT INTO public.dead_letters VALUES (1, 'b49107575d9d3a654225506302dba2b0a0f16f6474c87682e142a5fda58a4cc6', 'refused-1', 1, 1, '059ede03102ef83e0e8f65ae71cbb412', 'sms', 'normal', '+491701230002', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Gr\u00fc\u00dfe refused-1","channel":"sms","created_at":"2026-12-25T20:47:47.983756+00:00","id":"refused-1","labels":{"order":"7"},"priority":"normal","recipient":"+491701230002","v":1}', '[{"answer":"{\"id\": \"sms-000002\", \"status\": \"refused\"}","at":"2026-12-25T20:47:48.556+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":444,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"order":"7"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"refused-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"8072774c-9cdf-4987-a70d-4bd6ef1128aa","message_id":"refused-1","timestamp":1798231669,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231667983756, 1798231669148009, 1798231669418318, 1, 'open', '400', NULL, NULL, NULL, '5172af5d5e07afe4c4efe471b9933ece', 'grüsse refused-1
http 400');
INSERT INTO public.dead_letters VALUES (2, 'fa7a4e24ffe009e26cd44501564a10da2579104bfd0cc54026290fd556502b02', 'unknown-1', 1, 1, 'a9dc1a05a335c5d6ba9578fb19163494', 'sms', 'normal', '+491701230004', 'sandbox-sms', 'unknown_outcome', 'last: connection_lost', '{"body":"Gr\u00fc\u00dfe unknown-1","channel":"sms","created_at":"2026-12-25T20:47:51.000926+00:00","id":"unknown-1","labels":{"order":"7"},"priority":"normal","recipient":"+491701230004","v":1}', '[{"at":"2026-12-25T20:47:51.452+00:00","attempt":1,"code":"","detail":"no answer to the request","generation":1,"ms":186,"outcome":"unknown","provider":"sandbox-sms","reason":"connection_lost"}]', '{"order":"7"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"unknown_outcome","notify-id":"unknown-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"85d80942-3f59-42ba-88fc-a08473f7d960","message_id":"unknown-1","timestamp":1798231671,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231671000926, 1798231671740352, 1798231672022280, 1, 'open', NULL, NULL, NULL, NULL, '0b3e8e1f30e4a592d40d726fcdb520d8', 'grüsse unknown-1
last: connection_lost');
INSERT INTO public.dead_letters VALUES (5, '008d8389a8a197a45847307211d45ecc0e109c83e7ded0016cda83aa8b06b9fe', 'many-0', 1, 1, 'c380c2bd60d5e7c117dc865773029127', 'sms', 'normal', '+491701230300', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Hi","channel":"sms","created_at":"2026-12-25T20:47:54.827620+00:00","id":"many-0","labels":{"group":"many"},"priority":"normal","recipient":"+491701230300","v":1}', '[{"answer":"{\"id\": \"sms-000007\", \"status\": \"refused\"}","at":"2026-12-25T20:47:55.374+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":94,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"group":"many"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"many-0","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"d7cd821b-9a2b-4cdf-b414-56098620ae57","message_id":"many-0","timestamp":1798231675,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231674827620, 1798231675715703, 1798231676168456, 1, 'replayed', '400', NULL, NULL, NULL, '15cadd723036a30a2f604f1273031d4f', 'hi
http 400');
INSERT INTO public.dead_letters VALUES (6, '936604f4728b565bff986adaad970d21afdcd2558434a369e1887502cebc3c12', 'exhausted-1', 1, 3, '5c42915c8212cd454f6fc7e0683ae30a', 'sms', 'normal', '+491701230003', 'sandbox-sms', 'retries_exhausted', 'last: provider_error', '{"body":"Gr\u00fc\u00dfe exhausted-1","channel":"sms","created_at":"2026-12-25T20:47:49.452258+00:00","id":"exhausted-1","labels":{"order":"7"},"priority":"normal","recipient":"+491701230003","v":1}', '[{"answer":"{\"id\": \"sms-000003\", \"status\": \"refused\"}","at":"2026-12-25T20:47:50.095+00:00","attempt":1,"code":"500","detail":"HTTP 500","generation":1,"ms":152,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"},{"answer":"{\"id\": \"sms-000005\", \"status\": \"refused\"}","at":"2026-12-25T20:47:53.022+00:00","attempt":2,"code":"500","detail":"HTTP 500","generation":1,"ms":193,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"},{"answer":"{\"id\": \"sms-000008\", \"status\": \"refused\"}","at":"2026-12-25T20:47:55.735+00:00","attempt":3,"code":"500","detail":"HTTP 500","generation":1,"ms":50,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"}]', '{"order":"7"}', '{"notify-generation":1,"notify-attempt":3,"notify-reason":"retries_exhausted","notify-id":"exhausted-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"f4cb9346-b688-40b9-b897-e57424bffd9d","message_id":"exhausted-1","timestamp":1798231676,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231669452258, 1798231676054522, 1798231676168456, 1, 'open', '500', NULL, NULL, NULL, 'afcb43bd696824c97f823773bb23c9a6', 'grüsse exhausted-1
last: provider_error');
INSERT INTO public.dead_letters VALUES (4, 'fb0f0fab2af4b57bd83bbc1143a75b243dd13b1f0b2b2079c3dc3e2c8b78a24e', NULL, 1, 1, NULL, 'sms', 'normal', NULL, 'sandbox-sms', 'refused', '', NULL, '[{"generation": 1, "attempt": 1, "at": "2026-12-25T20:47:53.953+00:00", "provider": "sandbox-sms", "outcome": "permanent", "reason": "refused", "ms": 74, "detail": "", "code": "400"}]', '{}', '{}', NULL, NULL, 1798231673430743, 1798231674309285, 1798231674560890, 1, 'erased', '400', NULL, NULL, NULL, NULL, NULL);
INSERT INTO public.dead_letters VALUES (10, '96892e120b7cd0282814af20169b2404e8233493c03de82cd5ef00de42363403', 'bounce-1', 1, 1, 'b88af101fa6cb448895e7ce1da941d08', 'email', 'normal', 'nobody@example.com', 'sandbox-mail', 'recipient_refused', '550 5.1.1 at RCPT', '{"body":"How are you?","channel":"email","created_at":"2026-12-25T20:48:00.894811+00:00","id":"bounce-1","priority":"normal","recipient":"nobody@example.com","subject":"Hello","v":1}', '[{"answer":"5.1.1 no such user","at":"2026-12-25T20:48:01.430+00:00","attempt":1,"code":"550","detail":"550 5.1.1 at RCPT","generation":1,"ms":610,"outcome":"permanent","provider":"sandbox-mail","reason":"recipient_refused"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"recipient_refused","notify-id":"bounce-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"6219a73f-6170-44b4-9036-6afe5654c08e","message_id":"bounce-1","timestamp":1798231682,"type":"notify.dead","exchange":"notify.dead","routing_key":"email.normal"}}', NULL, NULL, 1798231680894811, 1798231682536400, 1798231682830327, 1, 'open', '550', NULL, NULL, NULL, '3ccb07ccc6a22ff15e999676ab5271e7', 'hello
how are you?
550 5.1.1 at rcpt');
INSERT INTO public.dead_letters VALUES (7, '283b6e4cf4987a0bd46043fd3ea0d2bebca59daaef711f39967610e4be38d9dc', 'many-1', 1, 1, '354b69c883adaeefc33c42b1117a1959', 'sms', 'normal', '+491701230301', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Hi","channel":"sms","created_at":"2026-12-25T20:47:55.937210+00:00","id":"many-1","labels":{"group":"many"},"priority":"normal","recipient":"+491701230301","v":1}', '[{"answer":"{\"id\": \"sms-000009\", \"status\": \"refused\"}","at":"2026-12-25T20:47:56.133+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":128,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"group":"many"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"many-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"75b0262d-76c5-415e-af74-ace7cfc7fbc3","message_id":"many-1","timestamp":1798231676,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231675937210, 1798231676431278, 1798231676743729, 1, 'replayed', '400', NULL, NULL, NULL, '64d1e00b6d13a4365e6e707d4e610155', 'hi
http 400');
INSERT INTO public.dead_letters VALUES (9, '58c693c0b2e145ea12ec2511c155376da389e4ea4bc8fe60ad0cb3c245536c94', 'many-3', 1, 1, 'd7e725378feebd0dac95040405f357fc', 'sms', 'normal', '+491701230303', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Hi","channel":"sms","created_at":"2026-12-25T20:47:58.239619+00:00","id":"many-3","labels":{"group":"many"},"priority":"normal","recipient":"+491701230303","v":1}', '[{"answer":"{\"id\": \"sms-000011\", \"status\": \"refused\"}","at":"2026-12-25T20:47:58.547+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":73,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"group":"many"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"many-3","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"53b98769-542d-4829-a492-570fe48f6ab4","message_id":"many-3","timestamp":1798231678,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231678239619, 1798231678712884, 1798231679014218, 1, 'replayed', '400', NULL, NULL, NULL, 'cfd8f95ede556fbcad30939f66e7dfb8', 'hi
http 400');
INSERT INTO public.dead_letters VALUES (11, 'b98149b89c1a9ebd47838d3a256c30fc7b6b73258209a84e07b9ce0337a7df69', 'gone-1', 1, 1, '65ced597d87794696a319f4ea569f7e4', 'webhook', 'normal', 'http://127.0.0.1:46537/hook/gone', 'webhook', 'endpoint_gone', 'the receiver wants nothing more', '{"channel":"webhook","created_at":"2026-12-25T20:48:02.611369+00:00","data":{"order":7},"id":"gone-1","priority":"normal","recipient":"http://127.0.0.1:46537/hook/gone","v":1}', '[{"answer":"{\"id\": \"web***-000013\", \"status\": \"refused\"}","at":"2026-12-25T20:48:03.724+00:00","attempt":1,"code":"410","detail":"the receiver wants nothing more","generation":1,"ms":776,"outcome":"permanent","provider":"webhook","reason":"endpoint_gone"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"endpoint_gone","notify-id":"gone-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"f123d2a8-6cf3-45f2-af0b-9bef587e7ff0","message_id":"gone-1","timestamp":1798231684,"type":"notify.dead","exchange":"notify.dead","routing_key":"webhook.normal"}}', NULL, NULL, 1798231682611369, 1798231684754781, 1798231685026221, 1, 'open', '410', NULL, NULL, NULL, '62d21d0d6fa647586d12b971c99bf6d4', '{"order": 7}
the receiver wants nothing more');
INSERT INTO public.dead_letters VALUES (12, '8b0ff8b50d9079e55926ec24f26ff8155a7d43e2463676f849756495728f3b8c', 'suppressed-1', 1, 1, 'ac457e9fa461ae83d3de1ed3e7a7c4bf', 'sms', 'normal', '+491701230050', '', 'suppressed', 'since 2026-12-25: opted_out (operator)', '{"body":"Hello?","channel":"sms","created_at":"2026-12-25T20:48:07.659537+00:00","id":"suppressed-1","priority":"normal","recipient":"+491701230050","v":1}', '[{"at":"2026-12-25T20:48:08.347+00:00","attempt":1,"code":"","detail":"since 2026-12-25: opted_out (operator)","generation":1,"ms":0,"outcome":"permanent","provider":"","reason":"suppressed"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"suppressed","notify-id":"suppressed-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"a9c5b1fa-76c2-444e-8256-8b832098587a","message_id":"suppressed-1","timestamp":1798231688,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231687659537, 1798231688440706, 1798231688682275, 1, 'open', NULL, NULL, NULL, NULL, '834e4a963e4777bb0aac574c9cba6190', 'hello?
since 2026-12-25: opted_out (operator)');
INSERT INTO public.dead_letters VALUES (13, 'ffdbac4ecf476fdecdd90428e00e3710a06a90e0fa3eb85d2b9628fc496e8e63', 'spring:3', 1, 1, 'cd01f1a67fa38999ad16cef42a7914b4', 'sms', 'bulk', '+491701230102', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Spring","channel":"sms","created_at":"2026-12-25T20:48:12.536359+00:00","id":"spring:3","priority":"bulk","recipient":"+491701230102","v":1}', '[{"answer":"{\"id\": \"sms-000015\", \"status\": \"refused\"}","at":"2026-12-25T20:48:13.463+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":64,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"spring:3","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"cba9671f-7b3a-4570-b975-f677c893ff30","message_id":"spring:3","timestamp":1798231693,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.bulk"}}', NULL, NULL, 1798231692536359, 1798231693796303, 1798231694160144, 1, 'open', '400', NULL, 'spring', NULL, '28efbf83503a0ed5c2d0afbf52dacf90', 'spring
http 400');
INSERT INTO public.dead_letters VALUES (3, '78c0a06fd7533f1f4d4057178a2ef3a5707ac127877e57f4e6a4dddc0cf7b0f1', 'replayed-1', 1, 1, '9b0852fd9e7a337edf90b3819fe55e39', 'sms', 'normal', '+491701230005', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Gr\u00fc\u00dfe replayed-1","channel":"sms","created_at":"2026-12-25T20:47:52.145823+00:00","id":"replayed-1","labels":{"order":"7"},"priority":"normal","recipient":"+491701230005","v":1}', '[{"answer":"{\"id\": \"sms-000004\", \"status\": \"refused\"}","at":"2026-12-25T20:47:52.451+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":64,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"order":"7"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"replayed-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"0f603d76-0c2e-4f74-abc0-f8bc18a77524","message_id":"replayed-1","timestamp":1798231672,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231672145823, 1798231672762578, 1798231673099573, 1, 'replayed', '400', NULL, NULL, NULL, '219ee46a0a12fd2ff5cdc0761edcae0c', 'grüsse replayed-1
http 400');
INSERT INTO public.dead_letters VALUES (8, 'e823a424a6f5a30fe6a9c92ba7914f03c72d4c6a3aee938d725cc6e8295d91a2', 'many-2', 1, 1, '5fb9dee3241a086d7898c7df45395896', 'sms', 'normal', '+491701230302', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Hi","channel":"sms","created_at":"2026-12-25T20:47:57.212563+00:00","id":"many-2","labels":{"group":"many"},"priority":"normal","recipient":"+491701230302","v":1}', '[{"answer":"{\"id\": \"sms-000010\", \"status\": \"refused\"}","at":"2026-12-25T20:47:57.625+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":104,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"group":"many"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"many-2","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"2ee20559-fd12-431e-bf21-3e52680cc343","message_id":"many-2","timestamp":1798231677,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798231677212563, 1798231677810432, 1798231678083375, 1, 'replayed', '400', NULL, NULL, NULL, 'e649cd66a01d96fb8a8940cd612aa413', 'hi
http 400');
INSERT INTO public.erasure_keys VALUES ('proof', 'ec7bb26d8d975e5835c461d6b2098bce742bd6f9b8dc202a8e5d318d71333b27');
INSERT INTO public.erasures VALUES (1, 1798231714504200, 'root', '424754e6d5f66057c5740553b92f2c9b3b14c24933dd1ed10eeba19d8324383a', 1, '{"letters": 1, "mentions": 0, "messages": 0, "notifications": 1, "records": 1, "schedules": 0, "suppressions": 0}');
INSERT INTO public.meta VALUES ('checked_at', 0);
INSERT INTO public.meta VALUES ('changes', 63);
INSERT INTO public.notification_labels VALUES (-6641156464027286705, 'delivered', 'sms', 1798231666863956, 1);
INSERT INTO public.notification_labels VALUES (-6641156464027286705, 'failed', 'sms', 1798231667983756, 3);
INSERT INTO public.notification_labels VALUES (-6641156464027286705, 'unknown', 'sms', 1798231671000926, 5);
INSERT INTO public.notification_labels VALUES (-6641156464027286705, 'failed', 'sms', 1798231669452258, 4);
INSERT INTO public.notification_labels VALUES (3326200701152211899, 'sent', 'webhook', 1798231696803325, 24);
INSERT INTO public.notification_labels VALUES (-6641156464027286705, 'delivered', 'sms', 1798231703790778, 25);
INSERT INTO public.notification_labels VALUES (4768504691537909717, 'delivered', 'sms', 1798231703790778, 25);
INSERT INTO public.notification_labels VALUES (-4608670416921865150, 'delivered', 'sms', 1798231721023731, 27);
INSERT INTO public.notification_labels VALUES (1244343339135698034, 'delivered', 'sms', 1798231721023731, 27);
INSERT INTO public.notification_labels VALUES (-4608670416921865150, 'delivered', 'sms', 1798231721023621, 28);
INSERT INTO public.notification_labels VALUES (1244343339135698034, 'delivered', 'sms', 1798231721023621, 28);
INSERT INTO public.notification_labels VALUES (-4608670416921865150, 'delivered', 'sms', 1798231721023766, 29);
INSERT INTO public.notification_labels VALUES (1244343339135698034, 'delivered', 'sms', 1798231721023766, 29);
INSERT INTO public.notification_labels VALUES (-4608670416921865150, 'delivered', 'sms', 1798231721023806, 32);
INSERT INTO public.notification_labels VALUES (1244343339135698034, 'delivered', 'sms', 1798231721023806, 32);
INSERT INTO public.notification_labels VALUES (8964412746039882259, 'sent', 'webhook', 1798231790039836, 57);
INSERT INTO public.notification_labels VALUES (9038840682361169873, 'sent', 'webhook', 1798231790039836, 57);
INSERT INTO public.notification_labels VALUES (8964412746039882259, 'sent', 'webhook', 1798231800047154, 58);
INSERT INTO public.notification_labels VALUES (4373518871803269983, 'sent', 'webhook', 1798231800047154, 58);
INSERT INTO public.notification_labels VALUES (1133462824842583090, 'delivered', 'sms', 1798231803173775, 59);
INSERT INTO public.notification_labels VALUES (4816001922056012989, 'delivered', 'sms', 1798231803173775, 59);
INSERT INTO public.notification_labels VALUES (1133462824842583090, 'delivered', 'sms', 1798231803039522, 60);
INSERT INTO public.notification_labels VALUES (4816001922056012989, 'delivered', 'sms', 1798231803039522, 60);
INSERT INTO public.notification_labels VALUES (8964412746039882259, 'sent', 'webhook', 1798231810017268, 63);
INSERT INTO public.notification_labels VALUES (147448185396585994, 'sent', 'webhook', 1798231810017268, 63);
INSERT INTO public.notifications VALUES (1, 2, 1798231666863956, 1798231668548917, 1798231668138000, 1, true, 'sent-1', NULL, 'delivered', 'sms', 'normal', '+49***01', '7286c200709f43e8e0d0a77f8a740ea6', NULL, NULL, 'sandbox-sms', 'sms-000001', NULL, NULL, '{"order":"7"}', '[]');
INSERT INTO public.notifications VALUES (3, 3, 1798231667983756, 1798231669148009, NULL, 1, true, 'refused-1', NULL, 'failed', 'sms', 'normal', '+49***02', '5172af5d5e07afe4c4efe471b9933ece', NULL, NULL, 'sandbox-sms', NULL, 'refused', '400', '{"order":"7"}', '[{"answer":"{\"id\": \"sms-000002\", \"status\": \"refused\"}","at":"2026-12-25T20:47:48.556+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":444,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]');
INSERT INTO public.notifications VALUES (5, 5, 1798231671000926, 1798231671740352, NULL, 1, true, 'unknown-1', NULL, 'unknown', 'sms', 'normal', '+49***04', '0b3e8e1f30e4a592d40d726fcdb520d8', NULL, NULL, 'sandbox-sms', NULL, 'unknown_outcome', NULL, '{"order":"7"}', '[{"at":"2026-12-25T20:47:51.452+00:00","attempt":1,"code":"","detail":"no answer to the request","generation":1,"ms":186,"outcome":"unknown","provider":"sandbox-sms","reason":"connection_lost"}]');
INSERT INTO public.notifications VALUES (4, 9, 1798231669452258, 1798231676054522, NULL, 1, true, 'exhausted-1', NULL, 'failed', 'sms', 'normal', '+49***03', 'afcb43bd696824c97f823773bb23c9a6', NULL, NULL, 'sandbox-sms', NULL, 'retries_exhausted', '500', '{"order":"7"}', '[{"answer":"{\"id\": \"sms-000003\", \"status\": \"refused\"}","at":"2026-12-25T20:47:50.095+00:00","attempt":1,"code":"500","detail":"HTTP 500","generation":1,"ms":152,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"},{"answer":"{\"id\": \"sms-000005\", \"status\": \"refused\"}","at":"2026-12-25T20:47:53.022+00:00","attempt":2,"code":"500","detail":"HTTP 500","generation":1,"ms":193,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"},{"answer":"{\"id\": \"sms-000008\", \"status\": \"refused\"}","at":"2026-12-25T20:47:55.735+00:00","attempt":3,"code":"500","detail":"HTTP 500","generation":1,"ms":50,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"}]');
INSERT INTO public.notifications VALUES (13, 14, 1798231679607153, 1798231680172654, 1798231680022000, 1, true, 'template-1', NULL, 'delivered', 'sms', 'normal', '+49***07', 'd248bf3533c71a9c8c81208b912e8a2e', 'code', NULL, 'sandbox-sms', 'sms-000012', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (15, 15, 1798231680894811, 1798231682536400, NULL, 1, true, 'bounce-1', NULL, 'failed', 'email', 'normal', 'n***@example.com', '3ccb07ccc6a22ff15e999676ab5271e7', NULL, NULL, 'sandbox-mail', NULL, 'recipient_refused', '550', '{}', '[{"answer":"5.1.1 no such user","at":"2026-12-25T20:48:01.430+00:00","attempt":1,"code":"550","detail":"550 5.1.1 at RCPT","generation":1,"ms":610,"outcome":"permanent","provider":"sandbox-mail","reason":"recipient_refused"}]');
INSERT INTO public.notifications VALUES (16, 16, 1798231682611369, 1798231684754781, NULL, 1, true, 'gone-1', NULL, 'failed', 'webhook', 'normal', 'http://127.0.0.1:46537/***', '62d21d0d6fa647586d12b971c99bf6d4', NULL, NULL, 'webhook', NULL, 'endpoint_gone', '410', '{}', '[{"answer":"{\"id\": \"web***-000013\", \"status\": \"refused\"}","at":"2026-12-25T20:48:03.724+00:00","attempt":1,"code":"410","detail":"the receiver wants nothing more","generation":1,"ms":776,"outcome":"permanent","provider":"webhook","reason":"endpoint_gone"}]');
INSERT INTO public.notifications VALUES (17, 17, 1798231684329309, 1798231685657000, NULL, 1, true, 'delayed-hook', NULL, 'waiting', 'webhook', 'normal', 'http://127.0.0.1:46537/***', '6ddda8db0048f8be0c48d158bffe2220', NULL, NULL, 'webhook', NULL, 'provider_error', '500', '{}', '[{"generation":1,"attempt":1,"at":"2026-12-25T20:48:05.211+00:00","provider":"webhook","outcome":"temporary","reason":"provider_error","detail":"HTTP 500","code":"500","ms":141,"answer":"{\"id\": \"web***-000014\", \"status\": \"refused\"}"}]');
INSERT INTO public.notifications VALUES (18, 18, 1798231687659537, 1798231688440706, NULL, 1, true, 'suppressed-1', NULL, 'failed', 'sms', 'normal', '+49***50', '834e4a963e4777bb0aac574c9cba6190', NULL, NULL, NULL, NULL, 'suppressed', NULL, '{}', '[{"at":"2026-12-25T20:48:08.347+00:00","attempt":1,"code":"","detail":"since 2026-12-25: opted_out (operator)","generation":1,"ms":0,"outcome":"permanent","provider":"","reason":"suppressed"}]');
INSERT INTO public.notifications VALUES (19, 20, 1798231692536233, 1798231693867000, 1798231693867000, 1, true, 'spring:2', 'spring', 'delivered', 'sms', 'bulk', '+49***01', '08fc80b48f1ea0a2ca1eff7601f168b0', NULL, NULL, 'sandbox-sms', 'sms-000016', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (21, 21, 1798231692536359, 1798231693796303, NULL, 1, true, 'spring:3', 'spring', 'failed', 'sms', 'bulk', '+49***02', '28efbf83503a0ed5c2d0afbf52dacf90', NULL, NULL, 'sandbox-sms', NULL, 'refused', '400', '{}', '[{"answer":"{\"id\": \"sms-000015\", \"status\": \"refused\"}","at":"2026-12-25T20:48:13.463+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":64,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]');
INSERT INTO public.notifications VALUES (22, 23, 1798231693476710, 1798231694505782, 1798231694460000, 1, true, 'shop:order-1', 'shop', 'delivered', 'sms', 'normal', '+49***08', 'f57269da94ba4635e7a49acddc350ee1', NULL, 'shop', 'sandbox-sms', 'sms-000017', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (24, 24, 1798231696803325, 1798231698299000, 1798231698299000, 1, true, 'status:7da7eac3d6d4e3adf467a2da20b12d3e', 'status', 'sent', 'webhook', 'normal', 'https://shop.callback.invalid/***', 'a867c0cb154b3eed29148345f38613b9', NULL, NULL, 'callback-shop', NULL, NULL, NULL, '{"callback":"shop"}', '[]');
INSERT INTO public.notifications VALUES (6, 6, 1798231672145823, 1798231672762578, NULL, 1, false, 'replayed-1', NULL, 'failed', 'sms', 'normal', '+49***05', '219ee46a0a12fd2ff5cdc0761edcae0c', NULL, NULL, 'sandbox-sms', NULL, 'refused', '400', '{"order":"7"}', '[{"answer":"{\"id\": \"sms-000004\", \"status\": \"refused\"}","at":"2026-12-25T20:47:52.451+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":64,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]');
INSERT INTO public.notifications VALUES (25, 26, 1798231703790778, 1798231704594000, 1798231704594000, 2, true, 'replayed-1', NULL, 'delivered', 'sms', 'normal', '+49***05', '219ee46a0a12fd2ff5cdc0761edcae0c', NULL, NULL, 'sandbox-sms', 'sms-000019', NULL, NULL, '{"order":"7","replay":"first-replay"}', '[]');
INSERT INTO public.notifications VALUES (10, 10, 1798231675937210, 1798231676431278, NULL, 1, false, 'many-1', NULL, 'failed', 'sms', 'normal', '+49***01', '64d1e00b6d13a4365e6e707d4e610155', NULL, NULL, 'sandbox-sms', NULL, 'refused', '400', '{"group":"many"}', '[{"answer":"{\"id\": \"sms-000009\", \"status\": \"refused\"}","at":"2026-12-25T20:47:56.133+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":128,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]');
INSERT INTO public.notifications VALUES (27, 30, 1798231721023731, 1798231722082000, 1798231722082000, 2, true, 'many-1', NULL, 'delivered', 'sms', 'normal', '+49***01', '64d1e00b6d13a4365e6e707d4e610155', NULL, NULL, 'sandbox-sms', 'sms-000020', NULL, NULL, '{"group":"many","replay":"slow-replay"}', '[]');
INSERT INTO public.notifications VALUES (8, 8, 1798231674827620, 1798231675715703, NULL, 1, false, 'many-0', NULL, 'failed', 'sms', 'normal', '+49***00', '15cadd723036a30a2f604f1273031d4f', NULL, NULL, 'sandbox-sms', NULL, 'refused', '400', '{"group":"many"}', '[{"answer":"{\"id\": \"sms-000007\", \"status\": \"refused\"}","at":"2026-12-25T20:47:55.374+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":94,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]');
INSERT INTO public.notifications VALUES (28, 31, 1798231721023621, 1798231722082000, 1798231722082000, 2, true, 'many-0', NULL, 'delivered', 'sms', 'normal', '+49***00', '15cadd723036a30a2f604f1273031d4f', NULL, NULL, 'sandbox-sms', 'sms-000021', NULL, NULL, '{"group":"many","replay":"slow-replay"}', '[]');
INSERT INTO public.notifications VALUES (11, 11, 1798231677212563, 1798231677810432, NULL, 1, false, 'many-2', NULL, 'failed', 'sms', 'normal', '+49***02', 'e649cd66a01d96fb8a8940cd612aa413', NULL, NULL, 'sandbox-sms', NULL, 'refused', '400', '{"group":"many"}', '[{"answer":"{\"id\": \"sms-000010\", \"status\": \"refused\"}","at":"2026-12-25T20:47:57.625+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":104,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]');
INSERT INTO public.notifications VALUES (29, 33, 1798231721023766, 1798231722190701, 1798231722082000, 2, true, 'many-2', NULL, 'delivered', 'sms', 'normal', '+49***02', 'e649cd66a01d96fb8a8940cd612aa413', NULL, NULL, 'sandbox-sms', 'sms-000022', NULL, NULL, '{"group":"many","replay":"slow-replay"}', '[]');
INSERT INTO public.notifications VALUES (12, 12, 1798231678239619, 1798231678712884, NULL, 1, false, 'many-3', NULL, 'failed', 'sms', 'normal', '+49***03', 'cfd8f95ede556fbcad30939f66e7dfb8', NULL, NULL, 'sandbox-sms', NULL, 'refused', '400', '{"group":"many"}', '[{"answer":"{\"id\": \"sms-000011\", \"status\": \"refused\"}","at":"2026-12-25T20:47:58.547+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":73,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]');
INSERT INTO public.notifications VALUES (32, 34, 1798231721023806, 1798231722851000, 1798231722851000, 2, true, 'many-3', NULL, 'delivered', 'sms', 'normal', '+49***03', 'cfd8f95ede556fbcad30939f66e7dfb8', NULL, NULL, 'sandbox-sms', 'sms-000023', NULL, NULL, '{"group":"many","replay":"slow-replay"}', '[]');
INSERT INTO public.notifications VALUES (35, 37, 1798231763719384, 1798231765891000, 1798231765891000, 1, true, 'winter:2', 'winter', 'delivered', 'sms', 'bulk', '+49***10', '7ca96204f6371f995ce8e3ae0a3fd424', 'code', NULL, 'sandbox-sms', 'sms-000024', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (36, 38, 1798231764543177, 1798231766105072, 1798231765968000, 1, true, 'winter:3', 'winter', 'delivered', 'sms', 'bulk', '+49***11', 'f270f2c86ac462a616c2d86459cc86ed', 'code', NULL, 'sandbox-sms', 'sms-000025', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (39, 40, 1798231766000000, 1798231767572103, 1798231767550000, 1, true, 'winter:4', 'winter', 'delivered', 'sms', 'bulk', '+49***12', 'ffb81c9c9877a34e609d7f91fd5f10c3', 'code', NULL, 'sandbox-sms', 'sms-000026', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (41, 43, 1798231766275260, 1798231768178000, 1798231768178000, 1, true, 'winter:5', 'winter', 'delivered', 'sms', 'bulk', '+49***13', 'a75c6856ca10a019cfed120e87cb7144', 'code', NULL, 'sandbox-sms', 'sms-000027', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (42, 44, 1798231768000000, 1798231768653339, 1798231768485000, 1, true, 'winter:6', 'winter', 'delivered', 'sms', 'bulk', '+49***14', 'ad76ce1d2a49e76104e0f3bf9b883246', 'code', NULL, 'sandbox-sms', 'sms-000028', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (45, 46, 1798231769000000, 1798231769857889, 1798231769780000, 1, true, 'winter:7', 'winter', 'delivered', 'sms', 'bulk', '+49***15', '205faaad25e7293f59e4987ca93934cf', 'code', NULL, 'sandbox-sms', 'sms-000029', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (47, 48, 1798231770000000, 1798231770786000, 1798231770786000, 1, true, 'winter:8', 'winter', 'delivered', 'sms', 'bulk', '+49***16', 'c75a9026d176f5a39457cf3b8f3048dc', 'code', NULL, 'sandbox-sms', 'sms-000030', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (49, 50, 1798231770172113, 1798231771548968, 1798231771487000, 1, true, 'winter:9', 'winter', 'delivered', 'sms', 'bulk', '+49***17', 'baa47dcfc49123b8c00d34b41f511c9d', 'code', NULL, 'sandbox-sms', 'sms-000031', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (51, 52, 1798231772000000, 1798231772385452, 1798231772273000, 1, true, 'winter:10', 'winter', 'delivered', 'sms', 'bulk', '+49***18', '8164624d90b3ebf08234cb0556e384d2', 'code', NULL, 'sandbox-sms', 'sms-000032', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (53, 54, 1798231772091765, 1798231773829000, 1798231773829000, 1, true, 'winter:11', 'winter', 'delivered', 'sms', 'bulk', '+49***19', '0f88104cb6c0c6bc067f1d8a48173d05', 'code', NULL, 'sandbox-sms', 'sms-000033', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (55, 56, 1798231773136169, 1798231774910000, 1798231774910000, 1, true, 'winter:12', 'winter', 'delivered', 'sms', 'bulk', '+49***20', '5041b8cfeab0e4cadbf739aa7ef3f9cf', 'code', NULL, 'sandbox-sms', 'sms-000034', NULL, NULL, '{}', '[]');
INSERT INTO public.notifications VALUES (57, 57, 1798231790039836, 1798231790819000, 1798231790819000, 1, true, 'schedule:alive:20261225T204950Z', 'schedule', 'sent', 'webhook', 'normal', 'http://127.0.0.1:46537/***', '209e9ba406dabe9490e246e11d989c64', NULL, NULL, 'webhook', NULL, NULL, NULL, '{"schedule":"alive","planned":"2026-12-25T20:49:50+00:00"}', '[]');
INSERT INTO public.notifications VALUES (58, 58, 1798231800047154, 1798231800154000, 1798231800154000, 1, true, 'schedule:alive:20261225T205000Z', 'schedule', 'sent', 'webhook', 'normal', 'http://127.0.0.1:46537/***', '209e9ba406dabe9490e246e11d989c64', NULL, NULL, 'webhook', NULL, NULL, NULL, '{"schedule":"alive","planned":"2026-12-25T20:50:00+00:00"}', '[]');
INSERT INTO public.notifications VALUES (59, 62, 1798231803173775, 1798231803526000, 1798231803526000, 1, true, 'schedule-monthly-20261225T205001522039Z:3', 'schedule-monthly-20261225T205001522039Z', 'delivered', 'sms', 'bulk', '+49***42', '1a379264078b3535d83ef8847bc15e1f', NULL, NULL, 'sandbox-sms', 'sms-000038', NULL, NULL, '{"schedule":"monthly","planned":"2026-12-25T20:50:01.522039+00:00"}', '[]');
INSERT INTO public.notifications VALUES (60, 61, 1798231803039522, 1798231803543000, 1798231803543000, 1, true, 'schedule-monthly-20261225T205001522039Z:2', 'schedule-monthly-20261225T205001522039Z', 'delivered', 'sms', 'bulk', '+49***41', '10a092c1bbf418aada6bd244eb4b418e', NULL, NULL, 'sandbox-sms', 'sms-000037', NULL, NULL, '{"schedule":"monthly","planned":"2026-12-25T20:50:01.522039+00:00"}', '[]');
INSERT INTO public.notifications VALUES (63, 63, 1798231810017268, 1798231810475000, 1798231810475000, 1, true, 'schedule:alive:20261225T205010Z', 'schedule', 'sent', 'webhook', 'normal', 'http://127.0.0.1:46537/***', '209e9ba406dabe9490e246e11d989c64', NULL, NULL, 'webhook', NULL, NULL, NULL, '{"schedule":"alive","planned":"2026-12-25T20:50:10+00:00"}', '[]');
INSERT INTO public.receipts VALUES ('f29d58a652bc6536faf49dd69f942950', 'sent-1', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231668548917, 1798231668548917, false, false, false);
INSERT INTO public.receipts VALUES ('294664a45d9aabcecf670bac08ebc920', 'template-1', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231680172654, 1798231680172654, false, false, false);
INSERT INTO public.receipts VALUES ('259976e3967beedaa026100d10fdefd7', 'many-1', 2, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231721870437, 1798231721870437, false, false, false);
INSERT INTO public.receipts VALUES ('76ae1a3c69a9ff1c4f091f75b15e10d1', 'spring:2', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231693732894, 1798231693732894, false, false, false);
INSERT INTO public.receipts VALUES ('4dc552ff1086de894c40e7941f905589', 'many-0', 2, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231722029046, 1798231722029046, false, false, false);
INSERT INTO public.receipts VALUES ('f6f0383df77b23f71b68c9f089528dff', 'shop:order-1', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231694505782, 1798231694505782, false, false, false);
INSERT INTO public.receipts VALUES ('f8e714c1614875c9ceb2f88d8e563278', 'replayed-1', 2, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231704419822, 1798231704419822, false, false, false);
INSERT INTO public.receipts VALUES ('c535c15764c08ea69c38baf4179f54e7', 'many-2', 2, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231722190701, 1798231722190701, false, false, false);
INSERT INTO public.receipts VALUES ('35193a78ca5fd4a604ec912e855af4e2', 'many-3', 2, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231722423651, 1798231722423651, false, false, false);
INSERT INTO public.receipts VALUES ('058b6ba1bf0c1f7aa5f433f08ea54c7c', 'winter:2', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231765768060, 1798231765768060, false, false, false);
INSERT INTO public.receipts VALUES ('07674e0eefa88239389ce2780d8bc13e', 'winter:3', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231766105072, 1798231766105072, false, false, false);
INSERT INTO public.receipts VALUES ('d0e17f9dbc84668dd3429d95530ad983', 'winter:4', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231767572103, 1798231767572103, false, false, false);
INSERT INTO public.receipts VALUES ('a34e9d5500000b444cecf1ba25805216', 'winter:5', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231767744507, 1798231767744507, false, false, false);
INSERT INTO public.receipts VALUES ('83bf07d9a41712f1a70842ad45cd0d03', 'winter:6', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231768653339, 1798231768653339, false, false, false);
INSERT INTO public.receipts VALUES ('c65a732b1ec586cf7166a25335513237', 'winter:7', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231769857889, 1798231769857889, false, false, false);
INSERT INTO public.receipts VALUES ('112b3584a0efe5b53017a10cecefeeba', 'winter:8', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231770570603, 1798231770570603, false, false, false);
INSERT INTO public.receipts VALUES ('bba9244fb84e0a31467cb6274407bfc6', 'winter:9', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231771548968, 1798231771548968, false, false, false);
INSERT INTO public.receipts VALUES ('a3e65b454acb350b859795191724c295', 'winter:10', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231772385452, 1798231772385452, false, false, false);
INSERT INTO public.receipts VALUES ('6356c96e2985a011dbd5e53d32ba267b', 'winter:11', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231773799375, 1798231773799375, false, false, false);
INSERT INTO public.receipts VALUES ('49caa3f9496e2d0088a8a283d2702817', 'winter:12', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231774751900, 1798231774751900, false, false, false);
INSERT INTO public.receipts VALUES ('33b302573c5242d266638866680bcf86', 'schedule-monthly-20261225T205001522039Z:2', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231803474591, 1798231803474591, false, false, false);
INSERT INTO public.receipts VALUES ('08d1dc389ffd2ff184a74d9b5c9928ae', 'schedule-monthly-20261225T205001522039Z:3', 1, 'sms', 'sandbox-sms', NULL, 'delivered', '', '', '', false, 1798231803507951, 1798231803507951, false, false, false);
INSERT INTO public.replay_letters VALUES ('first-replay', 1, 3, 'replayed-1', 2, 'sent', NULL, '', 1798231704001600);
INSERT INTO public.replay_letters VALUES ('slow-replay', 1, 5, 'many-0', 2, 'sent', NULL, '', 1798231721223317);
INSERT INTO public.replay_letters VALUES ('slow-replay', 2, 7, 'many-1', 2, 'sent', NULL, '', 1798231721223423);
INSERT INTO public.replay_letters VALUES ('slow-replay', 3, 8, 'many-2', 2, 'sent', NULL, '', 1798231721223428);
INSERT INTO public.replay_letters VALUES ('slow-replay', 4, 9, 'many-3', 2, 'sent', NULL, '', 1798231721223432);
INSERT INTO public.reveals VALUES (1, 1798231706352447, 'root', 'dead show 1', 1);
SELECT pg_catalog.setval('public.actions_seq_seq', 1, false);
SELECT pg_catalog.setval('public.callbacks_seq_seq', 2, true);
SELECT pg_catalog.setval('public.dead_letters_seq_seq', 13, true);
SELECT pg_catalog.setval('public.erasures_seq_seq', 1, true);
SELECT pg_catalog.setval('public.reveals_seq_seq', 1, true);
ALTER TABLE ONLY public.actions
    ADD CONSTRAINT actions_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.activity
    ADD CONSTRAINT activity_pkey PRIMARY KEY (at, channel, provider, state);
ALTER TABLE ONLY public.alembic_version
    ADD CONSTRAINT alembic_version_pkc PRIMARY KEY (version_num);
ALTER TABLE ONLY public.batch_rows
    ADD CONSTRAINT batch_rows_pkey PRIMARY KEY (batch, number);
ALTER TABLE ONLY public.batches
    ADD CONSTRAINT batches_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.callbacks
    ADD CONSTRAINT callbacks_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.dead_labels
    ADD CONSTRAINT dead_labels_pkey PRIMARY KEY (name, value, dead_at, dead_seq);
ALTER TABLE ONLY public.dead_letters
    ADD CONSTRAINT dead_letters_identity_key UNIQUE (identity);
ALTER TABLE ONLY public.dead_letters
    ADD CONSTRAINT dead_letters_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.erasure_keys
    ADD CONSTRAINT erasure_keys_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.erasures
    ADD CONSTRAINT erasures_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.meta
    ADD CONSTRAINT meta_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.notification_labels
    ADD CONSTRAINT notification_labels_pkey PRIMARY KEY (label, state, channel, created_at, seq);
ALTER TABLE ONLY public.notifications
    ADD CONSTRAINT notifications_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.receipts
    ADD CONSTRAINT receipts_pkey PRIMARY KEY (identity);
ALTER TABLE ONLY public.replay_letters
    ADD CONSTRAINT replay_letters_pkey PRIMARY KEY (batch, number);
ALTER TABLE ONLY public.reveals
    ADD CONSTRAINT reveals_pkey PRIMARY KEY (seq);
CREATE INDEX actions_at ON public.actions USING btree (at);
CREATE INDEX actions_subject ON public.actions USING btree (subject);
CREATE INDEX batches_created_at ON public.batches USING btree (created_at);
CREATE INDEX callbacks_id ON public.callbacks USING btree (id);
CREATE INDEX callbacks_waiting ON public.callbacks USING btree (name, seq) WHERE (published_at IS NULL);
CREATE INDEX dead_labels_dead_seq ON public.dead_labels USING btree (dead_seq);
CREATE INDEX dead_letters_batch ON public.dead_letters USING btree (batch, dead_at) WHERE (batch IS NOT NULL);
CREATE INDEX dead_letters_channel ON public.dead_letters USING btree (channel, dead_at);
CREATE INDEX dead_letters_channel_reason ON public.dead_letters USING btree (channel, reason, dead_at);
CREATE INDEX dead_letters_code ON public.dead_letters USING btree (code, dead_at) WHERE (code IS NOT NULL);
CREATE INDEX dead_letters_dead_at ON public.dead_letters USING btree (dead_at);
CREATE INDEX dead_letters_facets ON public.dead_letters USING btree (dead_at, seq, state, channel, reason, provider, template, code, batch, schedule);
CREATE INDEX dead_letters_id ON public.dead_letters USING btree (id);
CREATE INDEX dead_letters_provider ON public.dead_letters USING btree (provider, dead_at);
CREATE INDEX dead_letters_reason ON public.dead_letters USING btree (reason, dead_at);
CREATE INDEX dead_letters_recipient_key ON public.dead_letters USING btree (recipient_key, dead_at);
CREATE INDEX dead_letters_schedule ON public.dead_letters USING btree (schedule, dead_at) WHERE (schedule IS NOT NULL);
CREATE INDEX dead_letters_state ON public.dead_letters USING btree (state, dead_at);
CREATE INDEX dead_letters_template ON public.dead_letters USING btree (template, dead_at) WHERE (template IS NOT NULL);
CREATE INDEX erasures_proof ON public.erasures USING btree (proof);
CREATE INDEX notification_labels_seq ON public.notification_labels USING btree (seq, label);
CREATE INDEX notifications_application ON public.notifications USING btree (application, state, channel, created_at, seq) WHERE (latest AND (application IS NOT NULL));
CREATE INDEX notifications_application_change ON public.notifications USING btree (application, change) WHERE (application IS NOT NULL);
CREATE INDEX notifications_change ON public.notifications USING btree (change);
CREATE UNIQUE INDEX notifications_id ON public.notifications USING btree (id, generation);
CREATE INDEX notifications_provider ON public.notifications USING btree (provider, state, channel, created_at, seq) WHERE (latest AND (provider IS NOT NULL));
CREATE INDEX notifications_provider_id ON public.notifications USING btree (provider_id) WHERE (provider_id IS NOT NULL);
CREATE INDEX notifications_recipient_key ON public.notifications USING btree (recipient_key, created_at);
CREATE INDEX notifications_state ON public.notifications USING btree (state, channel, created_at, seq) WHERE latest;
CREATE INDEX notifications_template ON public.notifications USING btree (template, state, channel, created_at, seq) WHERE (latest AND (template IS NOT NULL));
CREATE INDEX receipts_due_received_at ON public.receipts USING btree (received_at) WHERE due;
CREATE INDEX receipts_id ON public.receipts USING btree (id);
CREATE INDEX receipts_unmatched_provider_id ON public.receipts USING btree (provider_id) WHERE unmatched;
CREATE INDEX receipts_unmatched_stray ON public.receipts USING btree (stray, received_at) WHERE unmatched;
CREATE INDEX replay_letters_dead_seq ON public.replay_letters USING btree (dead_seq);
CREATE UNIQUE INDEX replay_letters_taken ON public.replay_letters USING btree (id, generation) WHERE (generation IS NOT NULL);
ALTER TABLE ONLY public.batch_rows
    ADD CONSTRAINT batch_rows_batch_fkey FOREIGN KEY (batch) REFERENCES public.batches(name);
ALTER TABLE ONLY public.dead_labels
    ADD CONSTRAINT dead_labels_dead_seq_fkey FOREIGN KEY (dead_seq) REFERENCES public.dead_letters(seq);
ALTER TABLE ONLY public.replay_letters
    ADD CONSTRAINT replay_letters_batch_fkey FOREIGN KEY (batch) REFERENCES public.batches(name);
