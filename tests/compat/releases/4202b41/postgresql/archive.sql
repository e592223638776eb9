CREATE TABLE public.alembic_version (
    version_num character varying(32) NOT NULL
);
CREATE TABLE public.batch_failures (
    batch character varying(96) NOT NULL,
    number bigint NOT NULL,
    id character varying(128) NOT NULL,
    error text NOT NULL
);
CREATE TABLE public.batches (
    name character varying(96) NOT NULL,
    state character varying(32) NOT NULL,
    source text NOT NULL,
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
CREATE TABLE public.care_cases (
    dead_seq bigint NOT NULL,
    rule character varying(64) NOT NULL,
    state character varying(16) NOT NULL,
    due_at bigint NOT NULL,
    changed_at bigint NOT NULL,
    note text NOT NULL
);
CREATE TABLE public.care_digests (
    name character varying(32) NOT NULL,
    since bigint NOT NULL,
    until bigint NOT NULL,
    last_seq bigint NOT NULL,
    content text NOT NULL,
    published_at bigint
);
CREATE TABLE public.care_state (
    name character varying(96) NOT NULL,
    value text NOT NULL,
    at bigint NOT NULL
);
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
CREATE TABLE public.occurrences (
    seq bigint NOT NULL,
    schedule character varying(160) NOT NULL COLLATE pg_catalog."C",
    planned bigint NOT NULL,
    outcome character varying(16) NOT NULL,
    actual bigint NOT NULL,
    count integer NOT NULL,
    ref text NOT NULL,
    note text NOT NULL
);
CREATE SEQUENCE public.occurrences_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.occurrences_seq_seq OWNED BY public.occurrences.seq;
CREATE TABLE public.replay_letters (
    run character varying(96) NOT NULL,
    number bigint NOT NULL,
    dead_seq bigint NOT NULL,
    id character varying(128),
    generation integer,
    result character varying(32),
    other character varying(96),
    note text NOT NULL,
    at bigint
);
CREATE TABLE public.replay_runs (
    name character varying(96) NOT NULL,
    at bigint NOT NULL,
    actor text NOT NULL,
    wanted text NOT NULL,
    terms text NOT NULL,
    edits text NOT NULL,
    content text
);
CREATE TABLE public.replays (
    seq bigint NOT NULL,
    dead_seq bigint NOT NULL,
    at bigint NOT NULL,
    actor text NOT NULL,
    from_generation integer NOT NULL,
    new_generation integer NOT NULL,
    state character varying(16) NOT NULL,
    note text NOT NULL
);
CREATE SEQUENCE public.replays_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;
ALTER SEQUENCE public.replays_seq_seq OWNED BY public.replays.seq;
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
CREATE TABLE public.schedules (
    name character varying(160) NOT NULL COLLATE pg_catalog."C",
    spec text NOT NULL,
    revision character varying(64) NOT NULL,
    kind character varying(8) NOT NULL,
    channel character varying(16),
    origin character varying(16) NOT NULL,
    source text NOT NULL,
    paused integer NOT NULL,
    since bigint NOT NULL,
    change bigint NOT NULL,
    created_at bigint NOT NULL,
    created_by text NOT NULL,
    changed_at bigint NOT NULL,
    changed_by text NOT NULL,
    deleted_at bigint,
    ending character varying(16) NOT NULL
);
ALTER TABLE ONLY public.dead_letters ALTER COLUMN seq SET DEFAULT nextval('public.dead_letters_seq_seq'::regclass);
ALTER TABLE ONLY public.erasures ALTER COLUMN seq SET DEFAULT nextval('public.erasures_seq_seq'::regclass);
ALTER TABLE ONLY public.occurrences ALTER COLUMN seq SET DEFAULT nextval('public.occurrences_seq_seq'::regclass);
ALTER TABLE ONLY public.replays ALTER COLUMN seq SET DEFAULT nextval('public.replays_seq_seq'::regclass);
ALTER TABLE ONLY public.reveals ALTER COLUMN seq SET DEFAULT nextval('public.reveals_seq_seq'::regclass);
INSERT INTO public.alembic_version VALUES ('7');
INSERT INTO public.batches VALUES ('replay-20261225-211656-daa5', 'finished', '{"replay": true}', 'd1d3686515e3d62bbd3c50695e15e286fff16b77ec8851ca3a7104e00fe8e751', 0, 1, 1, '{"sms": 1}', 0, 0, 0, 'ada', NULL, 1798233416815525, 1798233416217634, 1798233416815539);
INSERT INTO public.batches VALUES ('spring', 'finished', '{"path": "/srv/notify/spring.csv", "encoding": "", "defaults": {}}', '3d6191186bbba9e0de65ece7d893a9a497329f60b340333407d7a6f8bae2ee5a', 0, 3, 4, '{"sms": 3}', 0, 0, 0, 'ada', NULL, 1798233411407521, 1798233411231842, 1798233411407534);
INSERT INTO public.batches VALUES ('summer', 'paused', '{"path": "/srv/notify/summer.csv", "encoding": "", "defaults": {}}', '46469f91497d7fb1ab9485bb0f09da1806c73a41e324ab5aad29f88c13f571b1', 1, 20, 4, '{"sms": 3}', 0, 0, 0, 'ada', NULL, 1798233443288895, 1798233440041405, 1798233443288906);
INSERT INTO public.batches VALUES ('autumn', 'finished with failures', '{"path": "/srv/notify/autumn.csv", "encoding": "", "defaults": {}}', '8546d9ebf1f7124c23afcb21ef5760448f07b1311fc5b07c068bde36d1c06858', 0, 2, 3, '{"sms": 1}', 1, 0, 0, 'ada', NULL, 1798233412771707, 1798233412593311, 1798233412771721);
INSERT INTO public.batches VALUES ('file-c0f83029bfdf3d70', 'finished', '{"path": "/srv/notify/codes.csv", "encoding": "", "defaults": {"template": "code"}}', 'c0f83029bfdf3d70fd880788133f34ba9b1a659346f85b39e9a5c192f7778feb', 0, 2, 3, '{"sms": 2}', 0, 0, 0, 'ada', NULL, 1798233413591298, 1798233413350174, 1798233413591313);
INSERT INTO public.batches VALUES ('schedule-members-20261225T211816313193Z', 'running', '{"kind": "schedule", "schedule": "members", "planned": "2026-12-25T21:18:16.313193+00:00", "actual": "2026-12-25T21:18:16.313193+00:00", "spec": {"v": 1, "name": "members", "misfire": {"policy": "run-latest", "grace": 3600.0}, "spread": 40.0, "origin": "command", "cron": "0 7 * * *", "python": "members:rows", "channel": "sms", "body": "Members"}, "host": "host-a"}', '011327be4643b8e168f553968b0084735d8664890476b6bd72eaaa1125220b50', 0.3, 12, 3, '{"sms": 3}', 0, 0, 0, 'schedule', NULL, 1798233506251104, 1798233496614091, 1798233506251155);
INSERT INTO public.batches VALUES ('file-5b4fa06ce4c2ac4a', 'finished', '{"path": "/srv/notify/plain.csv", "encoding": "", "defaults": {}}', '5b4fa06ce4c2ac4afa7c8a07be20d9b695164aeafb0a0064dfcb09b4ce772c6c', 0, 1, 2, '{"sms": 1}', 0, 0, 0, 'ada', NULL, 1798233414268306, 1798233414094165, 1798233414268319);
INSERT INTO public.batches VALUES ('schedule-monthly-20261225T211812653746Z', 'finished', '{"kind": "schedule", "schedule": "monthly", "planned": "2026-12-25T21:18:12.653746+00:00", "actual": "2026-12-25T21:18:12.653746+00:00", "spec": {"v": 1, "name": "monthly", "misfire": {"policy": "run-latest", "grace": 3600.0}, "origin": "command", "cron": "0 10 1 * *", "file": "/srv/notify/customers.csv", "channel": "sms", "body": "Monthly"}, "host": "host-a"}', 'd114ceb8da01090530120c8d19e55412a4d914b60b7e3ad31fadb6b19a06cf5d', 0, 2, 3, '{"sms": 2}', 0, 0, 0, 'schedule', NULL, 1798233493219941, 1798233492839345, 1798233493219953);
INSERT INTO public.batches VALUES ('slow-replay', 'paused', '{"replay": true}', '790dc7b27032beb3940913e0f82f4fa84dcaa857145e31e093362dcc5b95d3ee', 0.3, 4, 1, '{"sms": 1}', 0, 0, 0, 'ada', NULL, 1798233462026753, 1798233460342925, 1798233462026766);
INSERT INTO public.batches VALUES ('winter', 'paused', '{"path": "/srv/notify/winter.csv", "encoding": "", "defaults": {"template": "code"}}', '3edca53bdd0961422138b90b33bbcbb3b29f27fa1865ee7a62f1622a722feaac', 1, 20, 4, '{"sms": 3}', 0, 0, 0, 'ada', NULL, 1798233430267553, 1798233427173353, 1798233430267565);
INSERT INTO public.batches VALUES ('schedule-campaign-20261225T211817Z', 'running', '{"kind": "schedule", "schedule": "campaign", "planned": "2026-12-25T21:18:17+00:00", "actual": "2026-12-25T21:18:17.006006+00:00", "spec": {"v": 1, "name": "campaign", "misfire": {"policy": "run-latest", "grace": 3600.0}, "spread": 60.0, "origin": "command", "at": "2026-12-25T21:18:17+00:00", "file": {"path": "/srv/notify/winter.csv", "encoding": "latin-1"}, "channel": "sms", "template": "code"}, "host": "host-a"}', '427903c6e7b8946da62ae98125c1f7aa9b35b4bda94b4214936d79935ecadb89', 0.3333333333333333, 20, 4, '{"sms": 3}', 0, 0, 0, 'schedule', NULL, 1798233506287002, 1798233497095435, 1798233506287013);
INSERT INTO public.batches VALUES ('queued', 'finished', '{"replay": true}', 'edb91ca31dac8bfcb4ba000df905bebf56331babe83ced9e67c3553a6a13d4c3', 0, 1, 1, '{"sms": 1}', 0, 0, 0, 'ada', NULL, 1798233485103507, 1798233484449516, 1798233485103526);
INSERT INTO public.batches VALUES ('corrected', 'finished', '{"replay": true}', '8acbb63b42d9429d14a97f5e75172a84c9fb1ea6003c62e654a08fb66b44a458', 0, 1, 1, '{"sms": 1}', 0, 0, 0, 'ada', NULL, 1798233487331106, 1798233486643899, 1798233487331120);
INSERT INTO public.care_cases VALUES (2, 'unknown-sms', 'held', 1798233408930252, 1798233499265292, '');
INSERT INTO public.care_cases VALUES (15, 'provider-outage', 'waiting', 1798235214947224, 1798233499266917, '');
INSERT INTO public.care_digests VALUES ('2026-12-25', 1798095600000000, 1798182000000000, 0, '{"since": "2026-12-24T07:00:00+00:00", "until": "2026-12-25T07:00:00+00:00", "new": 0, "still_open": 0, "counts": [], "codes": [], "rules": [], "held": []}', 1798233437431567);
INSERT INTO public.care_state VALUES ('erasure-key', '8c2f32f84ff56706a6d7b6af8bbf31833d76df48aa67280362f6121ef67a09be', 0);
INSERT INTO public.care_state VALUES ('paused:provider-outage', 'ada', 1798233482404316);
INSERT INTO public.care_state VALUES ('cursor', '{"seq": 15, "rules": "[{\"action\": \"replay\", \"cap\": 21600.0, \"factor\": 2.0, \"first\": 1800.0, \"match\": {\"batch\": [], \"channel\": [], \"code\": [], \"label\": {}, \"priority\": [\"normal\"], \"provider\": [], \"reason\": [\"provider_outage\"], \"schedule\": [], \"template\": []}, \"may_repeat\": false, \"most\": 3, \"most_per_hour\": 10000, \"name\": \"provider-outage\", \"not_after\": 86400.0, \"rate\": 10.0, \"when\": \"breaker_closed\"}, {\"action\": \"hold\", \"cap\": 21600.0, \"factor\": 2.0, \"first\": 900.0, \"match\": {\"batch\": [], \"channel\": [\"sms\"], \"code\": [], \"label\": {}, \"priority\": [], \"provider\": [], \"reason\": [\"unknown_outcome\"], \"schedule\": [], \"template\": []}, \"may_repeat\": false, \"most\": 3, \"most_per_hour\": 10000, \"name\": \"unknown-sms\", \"not_after\": 86400.0, \"rate\": 10.0, \"when\": \"breaker_closed\"}]"}', 1798233499284933);
INSERT INTO public.dead_labels VALUES ('order', '7', 1798233408716746, 1);
INSERT INTO public.dead_labels VALUES ('order', '7', 1798233408930252, 2);
INSERT INTO public.dead_labels VALUES ('order', '7', 1798233409084127, 3);
INSERT INTO public.dead_labels VALUES ('group', 'many', 1798233409348610, 5);
INSERT INTO public.dead_labels VALUES ('group', 'many', 1798233409494402, 6);
INSERT INTO public.dead_labels VALUES ('group', 'many', 1798233409767500, 8);
INSERT INTO public.dead_labels VALUES ('group', 'many', 1798233409643637, 7);
INSERT INTO public.dead_labels VALUES ('order', '7', 1798233414947224, 15);
INSERT INTO public.dead_letters VALUES (1, 'b49107575d9d3a654225506302dba2b0a0f16f6474c87682e142a5fda58a4cc6', 'refused-1', 1, 1, '059ede03102ef83e0e8f65ae71cbb412', 'sms', 'normal', '+491701230002', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Gr\u00fc\u00dfe refused-1","channel":"sms","created_at":"2026-12-25T21:16:48.633641+00:00","id":"refused-1","labels":{"order":"7"},"priority":"normal","recipient":"+491701230002","v":1}', '[{"answer":"{\"id\": \"sms-000002\", \"status\": \"refused\"}","at":"2026-12-25T21:16:48.674+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":34,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"order":"7"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"refused-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"c389113e-4888-4c82-961b-61eb8ccae97d","message_id":"refused-1","timestamp":1798233408,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233408637554, 1798233408716746, 1798233408962663, 1, 'open', '400', NULL, NULL, NULL, '5172af5d5e07afe4c4efe471b9933ece', 'grüsse refused-1
http 400');
INSERT INTO public.dead_letters VALUES (2, 'fa7a4e24ffe009e26cd44501564a10da2579104bfd0cc54026290fd556502b02', 'unknown-1', 1, 1, 'a9dc1a05a335c5d6ba9578fb19163494', 'sms', 'normal', '+491701230004', 'sandbox-sms', 'unknown_outcome', 'last: connection_lost', '{"body":"Gr\u00fc\u00dfe unknown-1","channel":"sms","created_at":"2026-12-25T21:16:48.876042+00:00","id":"unknown-1","labels":{"order":"7"},"priority":"normal","recipient":"+491701230004","v":1}', '[{"at":"2026-12-25T21:16:48.911+00:00","attempt":1,"code":"","detail":"no answer to the request","generation":1,"ms":4,"outcome":"unknown","provider":"sandbox-sms","reason":"connection_lost"}]', '{"order":"7"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"unknown_outcome","notify-id":"unknown-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"964539bf-6aeb-49b7-bf4d-2cabd7e92fb6","message_id":"unknown-1","timestamp":1798233408,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233408876388, 1798233408930252, 1798233408962663, 1, 'open', NULL, NULL, NULL, NULL, '0b3e8e1f30e4a592d40d726fcdb520d8', 'grüsse unknown-1
last: connection_lost');
INSERT INTO public.dead_letters VALUES (5, '008d8389a8a197a45847307211d45ecc0e109c83e7ded0016cda83aa8b06b9fe', 'many-0', 1, 1, 'c380c2bd60d5e7c117dc865773029127', 'sms', 'normal', '+491701230300', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Hi","channel":"sms","created_at":"2026-12-25T21:16:49.293425+00:00","id":"many-0","labels":{"group":"many"},"priority":"normal","recipient":"+491701230300","v":1}', '[{"answer":"{\"id\": \"sms-000006\", \"status\": \"refused\"}","at":"2026-12-25T21:16:49.342+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":3,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"group":"many"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"many-0","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"5b203e89-ce00-4bf1-88d6-9d45f89eb770","message_id":"many-0","timestamp":1798233409,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233409293840, 1798233409348610, 1798233409562964, 1, 'replayed', '400', NULL, NULL, NULL, '15cadd723036a30a2f604f1273031d4f', 'hi
http 400');
INSERT INTO public.dead_letters VALUES (6, '283b6e4cf4987a0bd46043fd3ea0d2bebca59daaef711f39967610e4be38d9dc', 'many-1', 1, 1, '354b69c883adaeefc33c42b1117a1959', 'sms', 'normal', '+491701230301', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Hi","channel":"sms","created_at":"2026-12-25T21:16:49.439774+00:00","id":"many-1","labels":{"group":"many"},"priority":"normal","recipient":"+491701230301","v":1}', '[{"answer":"{\"id\": \"sms-000007\", \"status\": \"refused\"}","at":"2026-12-25T21:16:49.477+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":11,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"group":"many"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"many-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"a27bf3ea-141b-4a88-8302-cabc9f20c36a","message_id":"many-1","timestamp":1798233409,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233409440165, 1798233409494402, 1798233409562964, 1, 'open', '400', NULL, NULL, NULL, '64d1e00b6d13a4365e6e707d4e610155', 'hi
http 400');
INSERT INTO public.dead_letters VALUES (8, '58c693c0b2e145ea12ec2511c155376da389e4ea4bc8fe60ad0cb3c245536c94', 'many-3', 1, 1, 'd7e725378feebd0dac95040405f357fc', 'sms', 'normal', '+491701230303', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Hi","channel":"sms","created_at":"2026-12-25T21:16:49.704765+00:00","id":"many-3","labels":{"group":"many"},"priority":"normal","recipient":"+491701230303","v":1}', '[{"answer":"{\"id\": \"sms-000009\", \"status\": \"refused\"}","at":"2026-12-25T21:16:49.746+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":20,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"group":"many"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"many-3","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"d362842e-4df9-4823-afdc-3ee41882ee11","message_id":"many-3","timestamp":1798233409,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233409705115, 1798233409767500, 1798233409849045, 1, 'open', '400', NULL, NULL, NULL, 'cfd8f95ede556fbcad30939f66e7dfb8', 'hi
http 400');
INSERT INTO public.dead_letters VALUES (4, 'fb0f0fab2af4b57bd83bbc1143a75b243dd13b1f0b2b2079c3dc3e2c8b78a24e', NULL, 1, 1, NULL, 'sms', 'normal', NULL, 'sandbox-sms', 'refused', '', NULL, '[{"generation": 1, "attempt": 1, "at": "2026-12-25T21:16:49.234+00:00", "provider": "sandbox-sms", "outcome": "permanent", "reason": "refused", "ms": 1, "detail": "", "code": "400"}]', '{}', '{}', NULL, NULL, 1798233409161507, 1798233409238563, 1798233409294476, 1, 'erased', '400', NULL, NULL, NULL, NULL, NULL);
INSERT INTO public.dead_letters VALUES (7, 'e823a424a6f5a30fe6a9c92ba7914f03c72d4c6a3aee938d725cc6e8295d91a2', 'many-2', 1, 1, '5fb9dee3241a086d7898c7df45395896', 'sms', 'normal', '+491701230302', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Hi","channel":"sms","created_at":"2026-12-25T21:16:49.571757+00:00","id":"many-2","labels":{"group":"many"},"priority":"normal","recipient":"+491701230302","v":1}', '[{"answer":"{\"id\": \"sms-000008\", \"status\": \"refused\"}","at":"2026-12-25T21:16:49.609+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":13,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"group":"many"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"many-2","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"d8172151-72fc-444a-87e4-5163b4106c91","message_id":"many-2","timestamp":1798233409,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233409572209, 1798233409643637, 1798233409849045, 1, 'open', '400', NULL, NULL, NULL, 'e649cd66a01d96fb8a8940cd612aa413', 'hi
http 400');
INSERT INTO public.dead_letters VALUES (9, '43724851134ff4097012ac51e804180db157ff53992571928de89849d24b9087', 'gone-1', 1, 1, '41995ca1d29db5fbb3bc8f65861e97b8', 'webhook', 'normal', 'http://127.0.0.1:35479/hook/gone', 'webhook', 'endpoint_gone', 'HTTP 410', '{"channel":"webhook","created_at":"2026-12-25T21:16:50.180479+00:00","data":{"order":7},"id":"gone-1","priority":"normal","recipient":"http://127.0.0.1:35479/hook/gone","v":1}', '[{"answer":"{\"id\": \"web***-000012\", \"status\": \"refused\"}","at":"2026-12-25T21:16:50.278+00:00","attempt":1,"code":"410","detail":"HTTP 410","generation":1,"ms":9,"outcome":"permanent","provider":"webhook","reason":"endpoint_gone"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"endpoint_gone","notify-id":"gone-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"ec67d0ed-470e-4f1c-8072-e2c8b9bce349","message_id":"gone-1","timestamp":1798233410,"type":"notify.dead","exchange":"notify.dead","routing_key":"webhook.normal"}}', NULL, NULL, 1798233410184905, 1798233410302597, 1798233410510127, 1, 'open', '410', NULL, NULL, NULL, '868b71e8af9955ab0159f97c52cece7d', '{"order": 7}
http 410');
INSERT INTO public.dead_letters VALUES (10, '96892e120b7cd0282814af20169b2404e8233493c03de82cd5ef00de42363403', 'bounce-1', 1, 1, 'b88af101fa6cb448895e7ce1da941d08', 'email', 'normal', 'nobody@example.com', 'sandbox-mail', 'recipient_refused', '550 5.1.1 at RCPT', '{"body":"How are you?","channel":"email","created_at":"2026-12-25T21:16:50.086556+00:00","id":"bounce-1","priority":"normal","recipient":"nobody@example.com","subject":"Hello","v":1}', '[{"answer":"5.1.1 no such user","at":"2026-12-25T21:16:50.286+00:00","attempt":1,"code":"550","detail":"550 5.1.1 at RCPT","generation":1,"ms":85,"outcome":"permanent","provider":"sandbox-mail","reason":"recipient_refused"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"recipient_refused","notify-id":"bounce-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"3e08c73d-3ec9-4f36-9430-2760203766e1","message_id":"bounce-1","timestamp":1798233410,"type":"notify.dead","exchange":"notify.dead","routing_key":"email.normal"}}', NULL, NULL, 1798233410086978, 1798233410425777, 1798233410510127, 1, 'open', '550', NULL, NULL, NULL, '3ccb07ccc6a22ff15e999676ab5271e7', 'hello
how are you?
550 5.1.1 at rcpt');
INSERT INTO public.dead_letters VALUES (11, '8b0ff8b50d9079e55926ec24f26ff8155a7d43e2463676f849756495728f3b8c', 'suppressed-1', 1, 1, 'ac457e9fa461ae83d3de1ed3e7a7c4bf', 'sms', 'normal', '+491701230050', '', 'suppressed', 'since 2026-12-25: opted_out (operator)', '{"body":"Hello?","channel":"sms","created_at":"2026-12-25T21:16:50.627578+00:00","id":"suppressed-1","priority":"normal","recipient":"+491701230050","v":1}', '[{"at":"2026-12-25T21:16:50.688+00:00","attempt":1,"code":"","detail":"since 2026-12-25: opted_out (operator)","generation":1,"ms":0,"outcome":"permanent","provider":"","reason":"suppressed"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"suppressed","notify-id":"suppressed-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"ff76034b-0ad7-433d-9e23-11f8793282cd","message_id":"suppressed-1","timestamp":1798233410,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233410627952, 1798233410715597, 1798233410944425, 1, 'open', NULL, NULL, NULL, NULL, '834e4a963e4777bb0aac574c9cba6190', 'hello?
since 2026-12-25: opted_out (operator)');
INSERT INTO public.dead_letters VALUES (12, 'ffdbac4ecf476fdecdd90428e00e3710a06a90e0fa3eb85d2b9628fc496e8e63', 'spring:3', 1, 1, 'cd01f1a67fa38999ad16cef42a7914b4', 'sms', 'normal', '+491701230102', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Spring","channel":"sms","created_at":"2026-12-25T21:16:51.352720+00:00","id":"spring:3","priority":"normal","recipient":"+491701230102","v":1}', '[{"answer":"{\"id\": \"sms-000016\", \"status\": \"refused\"}","at":"2026-12-25T21:16:51.387+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":9,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"spring:3","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"34be9970-55d2-4b20-8a53-9e24dcad4bdd","message_id":"spring:3","timestamp":1798233411,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233411352861, 1798233411405188, 1798233411626184, 1, 'open', '400', NULL, 'spring', NULL, '28efbf83503a0ed5c2d0afbf52dacf90', 'spring
http 400');
INSERT INTO public.dead_letters VALUES (14, '104d4abad8a35019fe7e0c7f1ee66f33f342f1910ef136d5162309fc5bee4b81', 'queued-correction', 1, 1, 'b533720b3385efcf6877f30d4d650650', 'sms', 'normal', '+491701230012', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Wrong text","channel":"sms","created_at":"2026-12-25T21:16:51.965196+00:00","id":"queued-correction","priority":"normal","recipient":"+491701230012","v":1}', '[{"answer":"{\"id\": \"sms-000018\", \"status\": \"refused\"}","at":"2026-12-25T21:16:52.050+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":17,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"queued-correction","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"7ed5a30a-c1f6-4982-9760-48aa15bcba64","message_id":"queued-correction","timestamp":1798233412,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233411965520, 1798233412102120, 1798233412114933, 1, 'replayed', '400', NULL, NULL, NULL, 'd1bc21a943c5f678a9b08b9c4858458f', 'wrong text
http 400');
INSERT INTO public.dead_letters VALUES (15, '936604f4728b565bff986adaad970d21afdcd2558434a369e1887502cebc3c12', 'exhausted-1', 1, 3, '5c42915c8212cd454f6fc7e0683ae30a', 'sms', 'normal', '+491701230003', 'sandbox-sms', 'retries_exhausted', 'last: provider_error', '{"body":"Gr\u00fc\u00dfe exhausted-1","channel":"sms","created_at":"2026-12-25T21:16:48.748845+00:00","id":"exhausted-1","labels":{"order":"7"},"priority":"normal","recipient":"+491701230003","v":1}', '[{"answer":"{\"id\": \"sms-000003\", \"status\": \"refused\"}","at":"2026-12-25T21:16:48.799+00:00","attempt":1,"code":"500","detail":"HTTP 500","generation":1,"ms":8,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"},{"answer":"{\"id\": \"sms-000010\", \"status\": \"refused\"}","at":"2026-12-25T21:16:49.878+00:00","attempt":2,"code":"500","detail":"HTTP 500","generation":1,"ms":14,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"},{"answer":"{\"id\": \"sms-000023\", \"status\": \"refused\"}","at":"2026-12-25T21:16:54.930+00:00","attempt":3,"code":"500","detail":"HTTP 500","generation":1,"ms":10,"outcome":"temporary","provider":"sandbox-sms","reason":"provider_error"}]', '{"order":"7"}', '{"notify-generation":1,"notify-attempt":3,"notify-reason":"retries_exhausted","notify-id":"exhausted-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"d23ca0f3-a48e-4abb-a3fe-94e6e931f3a1","message_id":"exhausted-1","timestamp":1798233414,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233408749163, 1798233414947224, 1798233415153550, 1, 'open', '500', NULL, NULL, NULL, 'afcb43bd696824c97f823773bb23c9a6', 'grüsse exhausted-1
last: provider_error');
INSERT INTO public.dead_letters VALUES (3, '78c0a06fd7533f1f4d4057178a2ef3a5707ac127877e57f4e6a4dddc0cf7b0f1', 'replayed-1', 1, 1, '9b0852fd9e7a337edf90b3819fe55e39', 'sms', 'normal', '+491701230005', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Gr\u00fc\u00dfe replayed-1","channel":"sms","created_at":"2026-12-25T21:16:49.035616+00:00","id":"replayed-1","labels":{"order":"7"},"priority":"normal","recipient":"+491701230005","v":1}', '[{"answer":"{\"id\": \"sms-000004\", \"status\": \"refused\"}","at":"2026-12-25T21:16:49.068+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":9,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{"order":"7"}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"replayed-1","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"ce534a5e-4dc8-4801-9ec0-1dbc38c24f95","message_id":"replayed-1","timestamp":1798233409,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233409035985, 1798233409084127, 1798233409294476, 1, 'replayed', '400', NULL, NULL, NULL, '219ee46a0a12fd2ff5cdc0761edcae0c', 'grüsse replayed-1
http 400');
INSERT INTO public.dead_letters VALUES (13, '19a455de6a238fd52dd5d56e3eb41a07524eb500aefa05f3eae70c30aa912214', 'queued-replay', 1, 1, 'becfc4155ede43c205b14cca9c6b282d', 'sms', 'normal', '+491701230011', 'sandbox-sms', 'refused', 'HTTP 400', '{"body":"Once more","channel":"sms","created_at":"2026-12-25T21:16:51.784180+00:00","id":"queued-replay","priority":"normal","recipient":"+491701230011","v":1}', '[{"answer":"{\"id\": \"sms-000017\", \"status\": \"refused\"}","at":"2026-12-25T21:16:51.871+00:00","attempt":1,"code":"400","detail":"HTTP 400","generation":1,"ms":28,"outcome":"permanent","provider":"sandbox-sms","reason":"refused"}]', '{}', '{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"queued-replay","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"aa10e095-613a-4b85-91dd-2e97a58c0c1b","message_id":"queued-replay","timestamp":1798233411,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.normal"}}', NULL, NULL, 1798233411784498, 1798233411906274, 1798233412114933, 1, 'replayed', '400', NULL, NULL, NULL, '41ae64bb893d6a813be89b913ab14c05', 'once more
http 400');
INSERT INTO public.erasures VALUES (1, 1798233419347158, 'ada', '657363fdd127de9583e0adaa1135954614b1bee3c1c03290302b2ec879682720', 1, '{"letters": 1, "mentions": 0, "messages": 0, "records": 1, "suppressions": 0}');
INSERT INTO public.meta VALUES ('schedules_identity', 4394892433681883205);
INSERT INTO public.meta VALUES ('schema', 7);
INSERT INTO public.meta VALUES ('schedules_pulse', 2);
INSERT INTO public.meta VALUES ('schedules_change', 15);
INSERT INTO public.occurrences VALUES (1, 'alive', 1798233470000000, 'fired', 1798233470104129, 1, 'schedule:alive:20261225T211750Z', '');
INSERT INTO public.occurrences VALUES (2, 'alive', 1798233480000000, 'fired', 1798233480038591, 1, 'schedule:alive:20261225T211800Z', '');
INSERT INTO public.occurrences VALUES (3, 'alive', 1798233490000000, 'fired', 1798233490036235, 1, 'schedule:alive:20261225T211810Z', '');
INSERT INTO public.occurrences VALUES (4, 'reminder', 1798233491369205, 'extra', 1798233491369205, 1, 'schedule:reminder:20261225T211811_369205Z', '');
INSERT INTO public.occurrences VALUES (5, 'launch', 1798233492000000, 'fired', 1798233492091780, 1, 'schedule:launch:20261225T211812Z', '');
INSERT INTO public.occurrences VALUES (6, 'monthly', 1798233492653746, 'extra', 1798233492653746, 1, 'schedule-monthly-20261225T211812653746Z', '');
INSERT INTO public.occurrences VALUES (7, 'members', 1798233496313193, 'extra', 1798233496313193, 1, 'schedule-members-20261225T211816313193Z', '');
INSERT INTO public.occurrences VALUES (8, 'campaign', 1798233497000000, 'fired', 1798233497130949, 1, 'schedule-campaign-20261225T211817Z', '');
INSERT INTO public.occurrences VALUES (9, 'alive', 1798233500000000, 'fired', 1798233500022774, 1, 'schedule:alive:20261225T211820Z', '');
INSERT INTO public.replay_letters VALUES ('replay-20261225-211656-daa5', 1, 3, 'replayed-1', 2, 'sent', NULL, '', 1798233416701255);
INSERT INTO public.replay_letters VALUES ('slow-replay', 2, 6, 'many-1', NULL, NULL, NULL, '', NULL);
INSERT INTO public.replay_letters VALUES ('slow-replay', 3, 7, 'many-2', NULL, NULL, NULL, '', NULL);
INSERT INTO public.replay_letters VALUES ('slow-replay', 4, 8, 'many-3', NULL, NULL, NULL, '', NULL);
INSERT INTO public.replay_letters VALUES ('slow-replay', 1, 5, 'many-0', 2, 'sent', NULL, '', 1798233460889002);
INSERT INTO public.replay_letters VALUES ('queued', 1, 13, 'queued-replay', 2, 'sent', NULL, '', 1798233484992042);
INSERT INTO public.replay_letters VALUES ('corrected', 1, 14, 'queued-correction', 2, 'sent', NULL, '', 1798233487203634);
INSERT INTO public.replay_runs VALUES ('replay-20261225-211656-daa5', 1798233416007984, 'ada', '{"letters": 1}', '{"unknown": false, "priority": "normal", "rate": 0.0, "most_generations": null, "provider": "", "expires_in": null}', '{}', NULL);
INSERT INTO public.replay_runs VALUES ('slow-replay', 1798233460158485, 'ada', '{"state": "open", "labels": ["group=many"]}', '{"unknown": false, "priority": "normal", "rate": 0.3, "most_generations": null, "provider": "", "expires_in": null}', '{}', NULL);
INSERT INTO public.replay_runs VALUES ('queued', 1798233484246748, 'ada', '{"letters": 1}', '{"unknown": false, "priority": "normal", "rate": 0.0, "most_generations": null, "provider": "", "expires_in": null}', '{}', NULL);
INSERT INTO public.replay_runs VALUES ('corrected', 1798233486228372, 'ada', '{"letters": 1}', '{"unknown": false, "priority": "normal", "rate": 0.0, "most_generations": null, "provider": "", "expires_in": null}', '{"body": {"old": "10 characters", "new": "10 characters"}}', NULL);
INSERT INTO public.reveals VALUES (1, 1798233417383640, 'ada', 'dead show 1', 1);
INSERT INTO public.schedules VALUES ('standup', '{"v":1,"name":"standup","misfire":{"policy":"run-latest","grace":3600.0},"jitter":120.0,"origin":"command","cron":"0 9 * * MON-FRI","zone":"Europe/Berlin","exclude":["2027-05-17"],"quiet":["22:00-07:00"],"quiet_policy":"defer","recipient":"team@example.com","channel":"email","subject":"Stand-up","body":"In 15 minutes","labels":{"team":"ops"}}', 'ad2eecd68113a2d12cfa2715950507f5', 'cron', 'email', 'command', '', 0, 1798233465473370, 1, 1798233465473370, 'ada', 1798233465473370, 'ada', NULL, '');
INSERT INTO public.schedules VALUES ('alive', '{"v":1,"name":"alive","misfire":{"policy":"run-latest","grace":3600.0},"origin":"command","every":10,"recipient":"http://127.0.0.1:35479/hook/alive","channel":"webhook","data":{"ok":true}}', '8dede7ed60438706f26460f08d97a6d0', 'every', 'webhook', 'command', '', 0, 1798233466276744, 2, 1798233466276744, 'ada', 1798233466276744, 'ada', NULL, '');
INSERT INTO public.schedules VALUES ('resting', '{"v":1,"name":"resting","misfire":{"policy":"run-all","grace":3600.0,"cap":3},"origin":"command","every":3600,"recipient":"+491701230061","channel":"sms","body":"Rest"}', 'ae60a3652af5358b26e44dd1e2618890', 'every', 'sms', 'command', '', 1, 1798233467318724, 4, 1798233467318724, 'ada', 1798233468296235, 'ada', NULL, '');
INSERT INTO public.schedules VALUES ('monthly', '{"v":1,"name":"monthly","misfire":{"policy":"run-latest","grace":3600.0},"origin":"command","cron":"0 10 1 * *","file":"/srv/notify/customers.csv","channel":"sms","body":"Monthly"}', '6494c0a65258393e34de7c52b32ffc12', 'cron', 'sms', 'command', '', 0, 1798233469542846, 5, 1798233469542846, 'ada', 1798233469542846, 'ada', NULL, '');
INSERT INTO public.schedules VALUES ('bills', '{"v":1,"name":"bills","misfire":{"policy":"run-latest","grace":3600.0},"origin":"file","cron":"0 10 L * *","zone":"Europe/Berlin","recipient":"+491701230060","channel":"sms","body":"Your bill is ready"}', '4498eaa3765ad0de459bc8b2f5058cdf', 'cron', 'sms', 'file', 'site.toml', 0, 1798233471042885, 6, 1798233471042885, 'ada', 1798233471042885, 'ada', NULL, '');
INSERT INTO public.schedules VALUES ('later-1', '{"v":1,"name":"later-1","misfire":{"policy":"run-latest","grace":3600.0},"origin":"once","at":"2031-03-01T08:00:00+00:00","zone":"Europe/Berlin","recipient":"+491701230070","channel":"sms","priority":"normal","body":"Today!","labels":{}}', '16869fbf459b2bc12a81cfb3a7ec3186', 'at', 'sms', 'once', '', 0, 1798233471874580, 7, 1798233471874580, 'ada', 1798233471874580, 'ada', NULL, '');
INSERT INTO public.schedules VALUES ('later-2', '{}', 'c93dacc1ef04e8dd2b028e007f7993cb', 'at', 'sms', 'once', '', 0, 1798233480750174, 9, 1798233480750174, 'ada', 1798233481667114, 'ada', 1798233481667114, 'removed');
INSERT INTO public.schedules VALUES ('reminder', '{"v":1,"name":"reminder","misfire":{"policy":"run-latest","grace":3600.0},"origin":"command","cron":"0 8 * * *","recipient":"+491701230063","channel":"sms","template":"code","variables":{"code":"111 111"}}', 'd5377e45d00fa2880645316734504494', 'cron', 'sms', 'command', '', 0, 1798233489842230, 11, 1798233489842230, 'ada', 1798233489842230, 'ada', NULL, '');
INSERT INTO public.schedules VALUES ('launch', '{}', '86bb9e4b0b7fe2b3b7f7fe0aaa104f83', 'at', 'sms', 'command', '', 0, 1798233488880652, 12, 1798233488880652, 'ada', 1798233488880652, 'ada', 1798233492091780, 'fired');
INSERT INTO public.schedules VALUES ('members', '{"v":1,"name":"members","misfire":{"policy":"run-latest","grace":3600.0},"spread":40.0,"origin":"command","cron":"0 7 * * *","python":"members:rows","channel":"sms","body":"Members"}', '4624006a0103fa27da9d6e600c5164b1', 'cron', 'sms', 'command', '', 0, 1798233495072226, 14, 1798233495072226, 'ada', 1798233495072226, 'ada', NULL, '');
INSERT INTO public.schedules VALUES ('campaign', '{}', 'c1ada072760023bc1152d48b5b3142e2', 'at', 'sms', 'command', '', 0, 1798233494052530, 15, 1798233494052530, 'ada', 1798233494052530, 'ada', 1798233497130949, 'fired');
SELECT pg_catalog.setval('public.dead_letters_seq_seq', 15, true);
SELECT pg_catalog.setval('public.erasures_seq_seq', 1, true);
SELECT pg_catalog.setval('public.occurrences_seq_seq', 9, true);
SELECT pg_catalog.setval('public.replays_seq_seq', 1, false);
SELECT pg_catalog.setval('public.reveals_seq_seq', 1, true);
ALTER TABLE ONLY public.alembic_version
    ADD CONSTRAINT alembic_version_pkc PRIMARY KEY (version_num);
ALTER TABLE ONLY public.batch_failures
    ADD CONSTRAINT batch_failures_pkey PRIMARY KEY (batch, number);
ALTER TABLE ONLY public.batches
    ADD CONSTRAINT batches_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.care_cases
    ADD CONSTRAINT care_cases_pkey PRIMARY KEY (dead_seq);
ALTER TABLE ONLY public.care_digests
    ADD CONSTRAINT care_digests_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.care_state
    ADD CONSTRAINT care_state_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.dead_labels
    ADD CONSTRAINT dead_labels_pkey PRIMARY KEY (name, value, dead_at, dead_seq);
ALTER TABLE ONLY public.dead_letters
    ADD CONSTRAINT dead_letters_identity_key UNIQUE (identity);
ALTER TABLE ONLY public.dead_letters
    ADD CONSTRAINT dead_letters_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.erasures
    ADD CONSTRAINT erasures_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.meta
    ADD CONSTRAINT meta_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.occurrences
    ADD CONSTRAINT occurrences_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.replay_letters
    ADD CONSTRAINT replay_letters_pkey PRIMARY KEY (run, number);
ALTER TABLE ONLY public.replay_runs
    ADD CONSTRAINT replay_runs_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.replays
    ADD CONSTRAINT replays_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.reveals
    ADD CONSTRAINT reveals_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY public.schedules
    ADD CONSTRAINT schedules_pkey PRIMARY KEY (name);
CREATE INDEX batches_created_at ON public.batches USING btree (created_at);
CREATE INDEX care_cases_changed_at ON public.care_cases USING btree (changed_at);
CREATE INDEX care_cases_due_at ON public.care_cases USING btree (state, due_at);
CREATE INDEX dead_labels_dead_seq ON public.dead_labels USING btree (dead_seq);
CREATE INDEX dead_letters_batch ON public.dead_letters USING btree (batch, dead_at) WHERE (batch IS NOT NULL);
CREATE INDEX dead_letters_channel ON public.dead_letters USING btree (channel, dead_at);
CREATE INDEX dead_letters_channel_reason ON public.dead_letters USING btree (channel, reason, dead_at);
CREATE INDEX dead_letters_code ON public.dead_letters USING btree (code, dead_at) WHERE (code IS NOT NULL);
CREATE INDEX dead_letters_dead_at ON public.dead_letters USING btree (dead_at);
CREATE INDEX dead_letters_id ON public.dead_letters USING btree (id);
CREATE INDEX dead_letters_provider ON public.dead_letters USING btree (provider, dead_at);
CREATE INDEX dead_letters_reason ON public.dead_letters USING btree (reason, dead_at);
CREATE INDEX dead_letters_recipient_key ON public.dead_letters USING btree (recipient_key, dead_at);
CREATE INDEX dead_letters_schedule ON public.dead_letters USING btree (schedule, dead_at) WHERE (schedule IS NOT NULL);
CREATE INDEX dead_letters_state ON public.dead_letters USING btree (state, dead_at);
CREATE INDEX dead_letters_template ON public.dead_letters USING btree (template, dead_at) WHERE (template IS NOT NULL);
CREATE INDEX erasures_proof ON public.erasures USING btree (proof);
CREATE INDEX occurrences_actual ON public.occurrences USING btree (actual);
CREATE UNIQUE INDEX occurrences_one ON public.occurrences USING btree (schedule, planned, outcome);
CREATE INDEX replay_letters_dead_seq ON public.replay_letters USING btree (dead_seq);
CREATE UNIQUE INDEX replay_letters_taken ON public.replay_letters USING btree (id, generation) WHERE (generation IS NOT NULL);
CREATE INDEX replay_runs_at ON public.replay_runs USING btree (at);
CREATE INDEX replays_dead_seq ON public.replays USING btree (dead_seq);
CREATE INDEX schedules_change ON public.schedules USING btree (change, name);
CREATE INDEX schedules_deleted_at ON public.schedules USING btree (deleted_at) WHERE (deleted_at IS NOT NULL);
ALTER TABLE ONLY public.batch_failures
    ADD CONSTRAINT batch_failures_batch_fkey FOREIGN KEY (batch) REFERENCES public.batches(name);
ALTER TABLE ONLY public.care_cases
    ADD CONSTRAINT care_cases_dead_seq_fkey FOREIGN KEY (dead_seq) REFERENCES public.dead_letters(seq) ON DELETE CASCADE;
ALTER TABLE ONLY public.dead_labels
    ADD CONSTRAINT dead_labels_dead_seq_fkey FOREIGN KEY (dead_seq) REFERENCES public.dead_letters(seq);
ALTER TABLE ONLY public.replay_letters
    ADD CONSTRAINT replay_letters_run_fkey FOREIGN KEY (run) REFERENCES public.replay_runs(name);
ALTER TABLE ONLY public.replays
    ADD CONSTRAINT replays_dead_seq_fkey FOREIGN KEY (dead_seq) REFERENCES public.dead_letters(seq);
