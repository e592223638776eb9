BEGIN TRANSACTION;
CREATE TABLE actions (
	seq INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, 
	at BIGINT NOT NULL, 
	actor TEXT NOT NULL, 
	action TEXT NOT NULL, 
	subject TEXT NOT NULL, 
	detail TEXT NOT NULL
);
INSERT INTO "actions" VALUES(1,1799401610267878,'root','queues declare','','command line');
CREATE TABLE activity (
	at BIGINT NOT NULL, 
	channel TEXT NOT NULL, 
	provider TEXT NOT NULL, 
	state VARCHAR(16) NOT NULL, 
	count BIGINT NOT NULL, 
	seconds DOUBLE NOT NULL, 
	PRIMARY KEY (at, channel, provider, state)
);
INSERT INTO "activity" VALUES(1799401500000000,'sms','first-try','sent',10,1.79367999999999971905e-01);
INSERT INTO "activity" VALUES(1799401500000000,'sms','first-try','failed',2,2.67309999999999978181e-02);
INSERT INTO "activity" VALUES(1799401500000000,'sms','first-try','undelivered',7,23.955528);
INSERT INTO "activity" VALUES(1799401500000000,'sms','second-try','unknown',1,1.808217);
CREATE TABLE alembic_version (
	version_num VARCHAR(32) NOT NULL, 
	CONSTRAINT alembic_version_pkc PRIMARY KEY (version_num)
);
INSERT INTO "alembic_version" VALUES('13');
CREATE TABLE application_activity (
	at BIGINT NOT NULL, 
	application VARCHAR(32) NOT NULL, 
	state VARCHAR(16) NOT NULL, 
	count BIGINT NOT NULL, 
	PRIMARY KEY (at, application, state)
)
 WITHOUT ROWID

;
INSERT INTO "application_activity" VALUES(1799401500000000,'twice','failed',2);
INSERT INTO "application_activity" VALUES(1799401500000000,'twice','sent',10);
INSERT INTO "application_activity" VALUES(1799401500000000,'twice','undelivered',7);
INSERT INTO "application_activity" VALUES(1799401500000000,'twice','unknown',1);
CREATE TABLE batch_rows (
	batch VARCHAR(96) NOT NULL, 
	number BIGINT NOT NULL, 
	id VARCHAR(128) NOT NULL, 
	error TEXT, 
	PRIMARY KEY (batch, number), 
	FOREIGN KEY(batch) REFERENCES batches (name)
);
CREATE TABLE batches (
	name VARCHAR(96) NOT NULL, 
	state VARCHAR(32) NOT NULL, 
	source TEXT NOT NULL, 
	corrections TEXT, 
	fingerprint TEXT NOT NULL, 
	rate DOUBLE NOT NULL, 
	total BIGINT, 
	cursor BIGINT NOT NULL, 
	published TEXT NOT NULL, 
	rejected BIGINT NOT NULL, 
	failed INTEGER NOT NULL, 
	repeats BIGINT NOT NULL, 
	actor TEXT NOT NULL, 
	owner TEXT, 
	beat_at BIGINT, 
	created_at BIGINT NOT NULL, 
	changed_at BIGINT NOT NULL, 
	PRIMARY KEY (name)
);
INSERT INTO "batches" VALUES('replay-20270108-094659-b7cf','published','{"replay": {"wanted": {"letters": 1}, "edits": {}, "terms": {"unknown": false, "priority": "own", "rate": 0.0, "most_generations": null, "breaker_closed": false, "cancelled": true, "edits": {"provider": "", "expires_in": null}}}}',NULL,'ee43371824cb01b02458baa16dbedb375ea6ab7542bb44b697840368367aba14',0.0,1,1,'{"sms": 1}',0,0,0,'root',NULL,1799401619118209,1799401619083864,1799401619119662);
INSERT INTO "batches" VALUES('replay-20270108-094701-5ec6','published','{"replay": {"wanted": {"letters": 1}, "edits": {}, "terms": {"unknown": false, "priority": "own", "rate": 0.0, "most_generations": null, "breaker_closed": false, "cancelled": true, "edits": {"provider": "", "expires_in": null}}}}',NULL,'76075a4c70b6bc4093295ab764c1a4bebbd9ffc6888547db61f3c69ec1bbbf2d',0.0,1,1,'{"sms": 1}',0,0,0,'root',NULL,1799401621107553,1799401621081092,1799401621108608);
CREATE TABLE callbacks (
	seq INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, 
	id VARCHAR(128) NOT NULL, 
	generation INTEGER NOT NULL, 
	name TEXT NOT NULL, 
	channel TEXT NOT NULL, 
	state VARCHAR(16) NOT NULL, 
	at BIGINT NOT NULL, 
	webhook TEXT NOT NULL, 
	published_at BIGINT
);
CREATE TABLE consent_changes (
	seq BIGINT NOT NULL, 
	subject TEXT NOT NULL, 
	entry TEXT NOT NULL, 
	at BIGINT NOT NULL, 
	action TEXT NOT NULL, 
	actor TEXT NOT NULL, 
	mode VARCHAR(16) NOT NULL, 
	fields TEXT NOT NULL, 
	unset TEXT NOT NULL, 
	PRIMARY KEY (seq)
);
CREATE TABLE dead_labels (
	name VARCHAR(64) NOT NULL, 
	value VARCHAR(256) NOT NULL, 
	dead_at BIGINT NOT NULL, 
	dead_seq INTEGER NOT NULL, 
	PRIMARY KEY (name, value, dead_at, dead_seq), 
	FOREIGN KEY(dead_seq) REFERENCES dead_letters (seq)
)
 WITHOUT ROWID

;
CREATE TABLE dead_letters (
	seq INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, 
	identity VARCHAR(64) NOT NULL, 
	id VARCHAR(128), 
	generation INTEGER NOT NULL, 
	attempt INTEGER NOT NULL, 
	digest TEXT, 
	channel TEXT, 
	priority TEXT, 
	recipient TEXT, 
	provider TEXT, 
	reason TEXT NOT NULL, 
	detail TEXT NOT NULL, 
	notification TEXT, 
	attempts TEXT NOT NULL, 
	labels TEXT NOT NULL, 
	headers TEXT NOT NULL, 
	raw BLOB, 
	trace TEXT, 
	first_queued BIGINT, 
	dead_at BIGINT NOT NULL, 
	archived_at BIGINT NOT NULL, 
	count INTEGER NOT NULL, 
	state VARCHAR(16) NOT NULL, 
	code TEXT, 
	template TEXT, 
	batch TEXT, 
	schedule TEXT, 
	recipient_key VARCHAR(32), 
	words TEXT, 
	UNIQUE (identity)
);
INSERT INTO "dead_letters" VALUES(1,'e2e52409afa810051d4d2b35a896df80e17733531e2059790412cb06e85955b7','twice:replayed',1,1,'505e2508e97c4b080bcb605b45f24ae6','sms','urgent','+491701230210','first-try','refused','HTTP 400','{"v":1,"channel":"sms","recipient":"+491701230210","id":"twice:replayed","priority":"urgent","body":"Code for replayed","created_at":"2027-01-08T09:46:58.372886+00:00"}','[{"generation":1,"attempt":1,"at":"2027-01-08T09:46:58.382+00:00","provider":"first-try","outcome":"permanent","reason":"refused","detail":"HTTP 400","code":"400","ms":3,"answer":"{\"id\": \"sms-000010\", \"status\": \"refused\"}"}]','{}','{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"twice:replayed","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"88ef912f-73bc-4bf8-81c9-e4f6f3b7ba49","message_id":"twice:replayed","timestamp":1799401618,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.urgent"}}',NULL,NULL,1799401618372886,1799401618387799,1799401618597158,1,'replayed','400',NULL,NULL,NULL,'7ca96204f6371f995ce8e3ae0a3fd424','code for replayed
http 400');
INSERT INTO "dead_letters" VALUES(2,'571c8d9aa424884553b2b10a46444d3b7758e920b754edde721a3d888594fde1','twice:replayed-sent',1,1,'1c0b46efadb8d80992050a77bf14b805','sms','urgent','+491701230211','first-try','refused','HTTP 400','{"v":1,"channel":"sms","recipient":"+491701230211","id":"twice:replayed-sent","priority":"urgent","body":"Code for replayed-sent","created_at":"2027-01-08T09:46:58.609459+00:00"}','[{"generation":1,"attempt":1,"at":"2027-01-08T09:46:58.618+00:00","provider":"first-try","outcome":"permanent","reason":"refused","detail":"HTTP 400","code":"400","ms":2,"answer":"{\"id\": \"sms-000011\", \"status\": \"refused\"}"}]','{}','{"notify-generation":1,"notify-attempt":1,"notify-reason":"refused","notify-id":"twice:replayed-sent","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"6dcbda93-99bd-48a4-9b10-799c2c6506a2","message_id":"twice:replayed-sent","timestamp":1799401618,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.urgent"}}',NULL,NULL,1799401618609459,1799401618621277,1799401618825624,1,'replayed','400',NULL,NULL,NULL,'f270f2c86ac462a616c2d86459cc86ed','code for replayed-sent
http 400');
INSERT INTO "dead_letters" VALUES(3,'916b26c5281f900167572320d791e5dd8922eda9c359245715e663f998888fe3','twice:unknown',2,1,'9e979418b58cb260c1b73c08cd942357','sms','urgent','+491701230208','second-try','unknown_outcome','last: connection_lost','{"v":1,"channel":"sms","recipient":"+491701230208","id":"twice:unknown","priority":"urgent","body":"Code for unknown","created_at":"2027-01-08T09:46:57.857554+00:00"}','[{"generation":2,"attempt":1,"at":"2027-01-08T09:46:59.663+00:00","provider":"second-try","outcome":"unknown","reason":"connection_lost","detail":"no answer to the request","code":"","ms":1}]','{}','{"notify-generation":2,"notify-attempt":1,"notify-reason":"unknown_outcome","notify-id":"twice:unknown","amqp":{"content_type":"application/vnd.notify.dead+json","content_encoding":"utf-8","delivery_mode":2,"correlation_id":"a38d0976-9bed-4607-8e43-33ed441b2f60","message_id":"twice:unknown","timestamp":1799401619,"type":"notify.dead","exchange":"notify.dead","routing_key":"sms.urgent"}}',NULL,NULL,1799401617857554,1799401619665771,1799401619871457,1,'open',NULL,NULL,NULL,NULL,'b6de7509e751645fab7aa70f4de5e510','code for unknown
last: connection_lost');
CREATE TABLE delivery_sums (at BIGINT NOT NULL, channel TEXT NOT NULL, provider TEXT NOT NULL, template TEXT NOT NULL, sent BIGINT NOT NULL, delivered BIGINT NOT NULL, undelivered BIGINT NOT NULL, complaints BIGINT NOT NULL, rejected BIGINT DEFAULT '0' NOT NULL, PRIMARY KEY (at, channel, provider, template));
INSERT INTO "delivery_sums" VALUES(1799401500000000,'sms','first-try','',10,0,7,0,2);
CREATE TABLE erasure_keys (
	name VARCHAR(16) NOT NULL, 
	value TEXT NOT NULL, 
	PRIMARY KEY (name)
);
CREATE TABLE erasures (
	seq INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, 
	at BIGINT NOT NULL, 
	actor TEXT NOT NULL, 
	proof VARCHAR(64) NOT NULL, 
	letters INTEGER NOT NULL, 
	details TEXT NOT NULL
);
CREATE TABLE inbox_items (
	person_key VARCHAR(32) NOT NULL, 
	id VARCHAR(128) NOT NULL, 
	at BIGINT NOT NULL, 
	read_at BIGINT, 
	archived_at BIGINT, 
	title TEXT, 
	body TEXT, 
	link TEXT, 
	data TEXT, 
	category TEXT, 
	run TEXT, tenant TEXT, 
	PRIMARY KEY (person_key, id)
);
CREATE TABLE kept_content (seq INTEGER NOT NULL, id TEXT NOT NULL, generation INTEGER NOT NULL, accepted_at BIGINT NOT NULL, created_at BIGINT NOT NULL, expires_at BIGINT NOT NULL, size INTEGER NOT NULL, recipient_key TEXT NOT NULL, person_key TEXT, others TEXT, content BLOB NOT NULL, PRIMARY KEY (seq));
CREATE TABLE meta (
	name VARCHAR(64) NOT NULL, 
	value BIGINT NOT NULL, 
	PRIMARY KEY (name)
);
INSERT INTO "meta" VALUES('checked_at',0);
INSERT INTO "meta" VALUES('changes',20);
INSERT INTO "meta" VALUES('consent',0);
INSERT INTO "meta" VALUES('additions',36);
INSERT INTO "meta" VALUES('identity',4070936096508678);
INSERT INTO "meta" VALUES('content_bytes',0);
INSERT INTO "meta" VALUES('usage_followed',0);
INSERT INTO "meta" VALUES('usage_checked',1799401615074203);
INSERT INTO "meta" VALUES('usage_dropped',0);
INSERT INTO "meta" VALUES('changes_checkpoint',20);
INSERT INTO "meta" VALUES('results_followed',20);
INSERT INTO "meta" VALUES('redis_counted',20);
INSERT INTO "meta" VALUES('redis_counter',1799401622135);
CREATE TABLE notification_labels (
	label BIGINT NOT NULL, 
	state VARCHAR(16) NOT NULL, 
	channel TEXT NOT NULL, 
	created_at BIGINT NOT NULL, 
	seq BIGINT NOT NULL, 
	PRIMARY KEY (label, state, channel, created_at, seq)
)
 WITHOUT ROWID

;
INSERT INTO "notification_labels" VALUES(-238770339740555101,'sent','sms',1799401619096686,12);
CREATE TABLE notifications (
	seq INTEGER NOT NULL, 
	change BIGINT NOT NULL, 
	created_at BIGINT NOT NULL, 
	changed_at BIGINT NOT NULL, 
	sent_at BIGINT, 
	generation INTEGER NOT NULL, 
	latest BOOLEAN NOT NULL, 
	id VARCHAR(128) NOT NULL, 
	application VARCHAR(128), 
	state VARCHAR(16) NOT NULL, 
	channel TEXT NOT NULL, 
	priority TEXT NOT NULL, 
	recipient TEXT NOT NULL, 
	recipient_key VARCHAR(32) NOT NULL, 
	template TEXT, 
	callback TEXT, 
	provider TEXT, 
	provider_id TEXT, 
	reason TEXT, 
	code TEXT, 
	labels TEXT NOT NULL, 
	attempts TEXT NOT NULL, parts INTEGER, copies TEXT, trace TEXT, digest TEXT, digest_label BIGINT, digest_broadcast BIGINT, digest_missed TEXT, result TEXT, result_cause TEXT, result_concerns TEXT, result_broadcast BIGINT, result_change BIGINT, moved BOOLEAN, route TEXT, segments INTEGER, country TEXT, second_try_until BIGINT, 
	PRIMARY KEY (seq)
);
INSERT INTO "notifications" VALUES(1,1,1799401616045594,1799401616097000,1799401616097000,1,1,'twice:kept','twice','sent','sms','urgent','+49***01','e18784ccc80f38bd67bd3f1a069e66cc',NULL,NULL,'first-try','sms-000001',NULL,NULL,'{}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',1799401916095000);
INSERT INTO "notifications" VALUES(2,2,1799401616381917,1799401616394000,1799401616394000,1,1,'twice:reported','twice','sent','sms','urgent','+49***02','c9eaf11a357f22b1774d0e0e2284d2bd',NULL,NULL,'first-try','sms-000002',NULL,NULL,'{}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',1799401916394000);
INSERT INTO "notifications" VALUES(3,16,1799401616630454,1799401621045699,1799401616640000,1,1,'twice:queued','twice','undelivered','sms','urgent','+49***03','1fdfd0801b12e75846a5dc45e4379a4c',NULL,NULL,'first-try','sms-000003','recipient_unavailable','unreachable','{}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',1799401916639000);
INSERT INTO "notifications" VALUES(4,17,1799401616887123,1799401621420711,1799401616902000,1,1,'twice:retrying','twice','undelivered','sms','urgent','+49***04','ba5d88f1db21532789cd40428c8fb1bd',NULL,NULL,'first-try','sms-000004','recipient_unavailable','unreachable','{}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',1799401916901000);
INSERT INTO "notifications" VALUES(5,18,1799401617116502,1799401621426576,1799401617132000,1,1,'twice:streamed','twice','undelivered','sms','urgent','+49***05','b5287ea85bcebe684fcb5c162ba087df',NULL,NULL,'first-try','sms-000005','recipient_unavailable','unreachable','{}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',1799401917132000);
INSERT INTO "notifications" VALUES(6,13,1799401617372318,1799401619411173,1799401617384000,1,1,'twice:unsent','twice','undelivered','sms','urgent','+49***06','4ef22c55540f7c2416df62861098c948',NULL,NULL,'first-try','sms-000006','recipient_unavailable','unreachable','{}','[{"generation":2,"attempt":1,"at":"2027-01-08T09:46:59.656+00:00","provider":"second-try","outcome":"permanent","reason":"refused","detail":"HTTP 400","code":"400","ms":3,"answer":"{\"id\": \"sms-000013\", \"status\": \"refused\"}"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',NULL);
INSERT INTO "notifications" VALUES(7,19,1799401617640358,1799401621432431,1799401617655000,1,1,'twice:unsent-streamed','twice','undelivered','sms','urgent','+49***07','a697b86a4fc8413c625d25251519836d',NULL,NULL,'first-try','sms-000007','recipient_unavailable','unreachable','{}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',1799401917655000);
INSERT INTO "notifications" VALUES(8,14,1799401617857554,1799401619430569,1799401617873000,1,0,'twice:unknown','twice','undelivered','sms','urgent','+49***08','b6de7509e751645fab7aa70f4de5e510',NULL,NULL,'first-try','sms-000008','recipient_unavailable','unreachable','{}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',1799401917872000);
INSERT INTO "notifications" VALUES(9,20,1799401618145126,1799401621437804,1799401618157000,1,1,'twice:unknown-queued','twice','undelivered','sms','urgent','+49***09','0d995728335b3ca0101f78d2639c3d14',NULL,NULL,'first-try','sms-000009','recipient_unavailable','unreachable','{}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',1799401918156000);
INSERT INTO "notifications" VALUES(10,10,1799401618372886,1799401618387799,NULL,1,1,'twice:replayed','twice','failed','sms','urgent','+49***10','7ca96204f6371f995ce8e3ae0a3fd424',NULL,NULL,'first-try',NULL,'refused','400','{}','[{"generation":1,"attempt":1,"at":"2027-01-08T09:46:58.382+00:00","provider":"first-try","outcome":"permanent","reason":"refused","detail":"HTTP 400","code":"400","ms":3,"answer":"{\"id\": \"sms-000010\", \"status\": \"refused\"}"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1,'+49',NULL);
INSERT INTO "notifications" VALUES(11,11,1799401618609459,1799401618621277,NULL,1,0,'twice:replayed-sent','twice','failed','sms','urgent','+49***11','f270f2c86ac462a616c2d86459cc86ed',NULL,NULL,'first-try',NULL,'refused','400','{}','[{"generation":1,"attempt":1,"at":"2027-01-08T09:46:58.618+00:00","provider":"first-try","outcome":"permanent","reason":"refused","detail":"HTTP 400","code":"400","ms":2,"answer":"{\"id\": \"sms-000011\", \"status\": \"refused\"}"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1,'+49',NULL);
INSERT INTO "notifications" VALUES(12,12,1799401619096686,1799401619119000,1799401619119000,2,1,'twice:replayed-sent','twice','sent','sms','urgent','+49***11','f270f2c86ac462a616c2d86459cc86ed',NULL,NULL,'first-try','sms-000012',NULL,NULL,'{"replay":"replay-20270108-094659-b7cf"}','[]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'|+49',1,'+49',NULL);
INSERT INTO "notifications" VALUES(15,15,1799401617857554,1799401619665771,NULL,2,1,'twice:unknown','twice','unknown','sms','urgent','+49***08','b6de7509e751645fab7aa70f4de5e510',NULL,NULL,'second-try',NULL,'unknown_outcome',NULL,'{}','[{"generation":2,"attempt":1,"at":"2027-01-08T09:46:59.663+00:00","provider":"second-try","outcome":"unknown","reason":"connection_lost","detail":"no answer to the request","code":"","ms":1}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1,'+49',NULL);
CREATE TABLE provider_errors (
	at BIGINT NOT NULL, 
	channel TEXT NOT NULL, 
	provider TEXT NOT NULL, 
	count BIGINT NOT NULL, 
	PRIMARY KEY (at, channel, provider)
)
 WITHOUT ROWID

;
INSERT INTO "provider_errors" VALUES(1799401500000000,'sms','first-try',2);
INSERT INTO "provider_errors" VALUES(1799401500000000,'sms','second-try',2);
CREATE TABLE receipts (
	identity VARCHAR(32) NOT NULL, 
	id TEXT, 
	generation INTEGER, 
	channel TEXT NOT NULL, 
	provider TEXT NOT NULL, 
	provider_id TEXT, 
	state VARCHAR(16) NOT NULL, 
	code TEXT NOT NULL, 
	reason TEXT NOT NULL, 
	detail TEXT NOT NULL, 
	suppress BOOLEAN NOT NULL, 
	at BIGINT NOT NULL, 
	received_at BIGINT NOT NULL, 
	unmatched BOOLEAN NOT NULL, 
	stray BOOLEAN NOT NULL, 
	due BOOLEAN NOT NULL, recipient_key TEXT DEFAULT '' NOT NULL, part TEXT DEFAULT '' NOT NULL, parts INTEGER, unsubscribe BOOLEAN DEFAULT 0 NOT NULL, unwanted BOOLEAN DEFAULT 0 NOT NULL, 
	PRIMARY KEY (identity)
);
INSERT INTO "receipts" VALUES('e09399e2aa8a6c01669e2d8308bb0ed3','twice:unsent',1,'sms','first-try','sms-000006','undelivered','unreachable','recipient_unavailable','the handset could not be reached',0,1799401619411173,1799401619411173,0,0,0,'','',NULL,0,0);
INSERT INTO "receipts" VALUES('ca61471462622e521feaa508eebf72d6','twice:unknown',1,'sms','first-try','sms-000008','undelivered','unreachable','recipient_unavailable','the handset could not be reached',0,1799401619430569,1799401619430569,0,0,0,'','',NULL,0,0);
INSERT INTO "receipts" VALUES('235566a118546b80ff99d102aaff9188','twice:queued',1,'sms','first-try','sms-000003','undelivered','unreachable','recipient_unavailable','the handset could not be reached',0,1799401621045699,1799401621045699,0,0,0,'','',NULL,0,0);
INSERT INTO "receipts" VALUES('1cfaf78687bbcd352e52ccdc6f9e5e18','twice:retrying',1,'sms','first-try','sms-000004','undelivered','unreachable','recipient_unavailable','the handset could not be reached',0,1799401621420711,1799401621420711,0,0,0,'','',NULL,0,0);
INSERT INTO "receipts" VALUES('48ab87d7364a41a7a93c0ee2c6fbfd83','twice:streamed',1,'sms','first-try','sms-000005','undelivered','unreachable','recipient_unavailable','the handset could not be reached',0,1799401621426576,1799401621426576,0,0,0,'','',NULL,0,0);
INSERT INTO "receipts" VALUES('dc88b5d5bd371428a34a23bfc98ecf09','twice:unsent-streamed',1,'sms','first-try','sms-000007','undelivered','unreachable','recipient_unavailable','the handset could not be reached',0,1799401621432431,1799401621432431,0,0,0,'','',NULL,0,0);
INSERT INTO "receipts" VALUES('c85719727e458e7761d937d26d54bb03','twice:unknown-queued',1,'sms','first-try','sms-000009','undelivered','unreachable','recipient_unavailable','the handset could not be reached',0,1799401621437804,1799401621437804,0,0,0,'','',NULL,0,0);
CREATE TABLE replay_letters (
	batch VARCHAR(96) NOT NULL, 
	number BIGINT NOT NULL, 
	dead_seq BIGINT NOT NULL, 
	id VARCHAR(128), 
	generation INTEGER, 
	result VARCHAR(32), 
	other VARCHAR(96), 
	note TEXT NOT NULL, 
	at BIGINT, 
	PRIMARY KEY (batch, number), 
	FOREIGN KEY(batch) REFERENCES batches (name)
);
INSERT INTO "replay_letters" VALUES('replay-20270108-094659-b7cf',1,2,'twice:replayed-sent',2,'sent',NULL,'',1799401619115791);
INSERT INTO "replay_letters" VALUES('replay-20270108-094701-5ec6',1,1,'twice:replayed',2,'sent',NULL,'',1799401621105517);
CREATE TABLE result_callbacks (seq BIGINT NOT NULL, id TEXT NOT NULL, generation INTEGER NOT NULL, name TEXT NOT NULL, channel TEXT NOT NULL, state TEXT NOT NULL, at BIGINT NOT NULL, webhook TEXT NOT NULL, published_at BIGINT, PRIMARY KEY (seq));
CREATE TABLE reveals (
	seq INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, 
	at BIGINT NOT NULL, 
	actor TEXT NOT NULL, 
	what TEXT NOT NULL, 
	letters INTEGER NOT NULL
);
CREATE TABLE usage_applications (name TEXT NOT NULL, PRIMARY KEY (name));
CREATE TABLE usage_gaps (at BIGINT NOT NULL, cause TEXT NOT NULL, PRIMARY KEY (at, cause));
CREATE TABLE usage_sums (at BIGINT NOT NULL, application TEXT NOT NULL, tenant TEXT NOT NULL, channel TEXT NOT NULL, provider TEXT NOT NULL, country TEXT NOT NULL, messages BIGINT NOT NULL, segments BIGINT NOT NULL, estimated BIGINT NOT NULL, PRIMARY KEY (at, application, tenant, channel, provider, country));
CREATE TABLE usage_unsent (seq BIGINT NOT NULL, PRIMARY KEY (seq));
CREATE INDEX dead_letters_provider ON dead_letters (provider, dead_at);
CREATE INDEX dead_letters_schedule ON dead_letters (schedule, dead_at) WHERE schedule IS NOT NULL;
CREATE INDEX dead_letters_recipient_key ON dead_letters (recipient_key, dead_at);
CREATE INDEX dead_letters_channel ON dead_letters (channel, dead_at);
CREATE INDEX dead_letters_dead_at ON dead_letters (dead_at);
CREATE INDEX dead_letters_state ON dead_letters (state, dead_at);
CREATE INDEX dead_letters_code ON dead_letters (code, dead_at) WHERE code IS NOT NULL;
CREATE INDEX dead_letters_channel_reason ON dead_letters (channel, reason, dead_at);
CREATE INDEX dead_letters_template ON dead_letters (template, dead_at) WHERE template IS NOT NULL;
CREATE INDEX dead_letters_batch ON dead_letters (batch, dead_at) WHERE batch IS NOT NULL;
CREATE INDEX dead_letters_id ON dead_letters (id);
CREATE INDEX dead_letters_reason ON dead_letters (reason, dead_at);
CREATE INDEX dead_labels_dead_seq ON dead_labels (dead_seq);
CREATE INDEX batches_created_at ON batches (created_at);
CREATE INDEX erasures_proof ON erasures (proof);
CREATE UNIQUE INDEX replay_letters_taken ON replay_letters (id, generation) WHERE generation IS NOT NULL;
CREATE INDEX replay_letters_dead_seq ON replay_letters (dead_seq);
CREATE UNIQUE INDEX notifications_id ON notifications (id, generation);
CREATE INDEX notifications_application_change ON notifications (application, change) WHERE application IS NOT NULL;
CREATE INDEX notifications_provider_id ON notifications (provider_id) WHERE provider_id IS NOT NULL;
CREATE INDEX notifications_state ON notifications (state, channel, created_at, seq) WHERE latest = 1;
CREATE INDEX notifications_change ON notifications (change);
CREATE INDEX notifications_recipient_key ON notifications (recipient_key, created_at);
CREATE INDEX notifications_provider ON notifications (provider, state, channel, created_at, seq) WHERE latest = 1 AND provider IS NOT NULL;
CREATE INDEX notifications_application ON notifications (application, state, channel, created_at, seq) WHERE latest = 1 AND application IS NOT NULL;
CREATE INDEX notifications_template ON notifications (template, state, channel, created_at, seq) WHERE latest = 1 AND template IS NOT NULL;
CREATE INDEX notification_labels_seq ON notification_labels (seq, label);
CREATE INDEX receipts_unmatched_provider_id ON receipts (provider_id) WHERE unmatched = 1;
CREATE INDEX receipts_unmatched_stray ON receipts (stray, received_at) WHERE unmatched = 1;
CREATE INDEX receipts_due_received_at ON receipts (received_at) WHERE due = 1;
CREATE INDEX receipts_id ON receipts (id);
CREATE INDEX callbacks_id ON callbacks (id);
CREATE INDEX callbacks_waiting ON callbacks (name, seq) WHERE published_at IS NULL;
CREATE INDEX actions_at ON actions (at);
CREATE INDEX actions_subject ON actions (subject);
CREATE INDEX dead_letters_facets ON dead_letters (dead_at, seq, state, channel, reason, provider, template, code, batch, schedule);
CREATE INDEX inbox_items_at ON inbox_items (at);
CREATE INDEX inbox_items_current ON inbox_items (person_key, at, id) WHERE archived_at IS NULL;
CREATE INDEX inbox_items_unread ON inbox_items (person_key, at, id) WHERE read_at IS NULL;
CREATE INDEX inbox_items_archived ON inbox_items (person_key, at, id) WHERE archived_at IS NOT NULL;
CREATE UNIQUE INDEX consent_changes_subject ON consent_changes (subject, entry);
CREATE INDEX inbox_items_id ON inbox_items (id);
CREATE INDEX inbox_items_current_tenant ON inbox_items (person_key, tenant, at, id) WHERE archived_at IS NULL AND tenant IS NOT NULL;
CREATE INDEX inbox_items_unread_tenant ON inbox_items (person_key, tenant, at, id) WHERE read_at IS NULL AND tenant IS NOT NULL;
CREATE INDEX inbox_items_archived_tenant ON inbox_items (person_key, tenant, at, id) WHERE archived_at IS NOT NULL AND tenant IS NOT NULL;
CREATE INDEX notifications_digest ON notifications (digest, created_at) WHERE digest IS NOT NULL;
CREATE INDEX notifications_digest_broadcast ON notifications (digest_broadcast, digest, digest_label, digest_missed, state) WHERE digest_broadcast IS NOT NULL;
CREATE INDEX notifications_unlinked ON notifications (changed_at) WHERE channel = 'person' AND latest AND digest IS NULL AND replace(replace(attempts, '"digest"', ''), '"withdrawn"', '') != attempts;
CREATE INDEX notifications_result ON notifications (result, state, channel, created_at, seq) WHERE result IS NOT NULL;
CREATE INDEX notifications_result_broadcast ON notifications (result_broadcast, result, seq, result_cause) WHERE result_broadcast IS NOT NULL;
CREATE INDEX notifications_result_concerns ON notifications (result_broadcast, seq) WHERE result_concerns IS NOT NULL;
CREATE INDEX result_callbacks_id ON result_callbacks (id);
CREATE INDEX result_callbacks_waiting ON result_callbacks (name, seq) WHERE published_at IS NULL;
CREATE UNIQUE INDEX kept_content_id ON kept_content (id, generation, accepted_at);
CREATE INDEX kept_content_expires_at ON kept_content (expires_at, size);
CREATE INDEX kept_content_recipient_key ON kept_content (recipient_key);
CREATE INDEX kept_content_person_key ON kept_content (person_key) WHERE person_key IS NOT NULL;
CREATE INDEX kept_content_others ON kept_content (seq) WHERE others IS NOT NULL;
CREATE INDEX notifications_second_try ON notifications (id) WHERE second_try_until IS NOT NULL AND state = 'undelivered' AND latest;
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('actions',1);
INSERT INTO "sqlite_sequence" VALUES('dead_letters',3);
COMMIT;
