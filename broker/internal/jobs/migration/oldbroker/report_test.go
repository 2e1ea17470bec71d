package oldbroker

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/policies"
)

// played returns the answers of an empty RabbitMQ with one vhost, with some answers replaced.
func played(version string, changes answers) answers {
	a := answers{
		"whoami": administrator, "overview": `{"rabbitmq_version":"` + version + `"}`, "vhosts": `[{"name":"/"}]`, "definitions": `{}`,
	}
	for _, list := range strings.Fields("nodes queues exchanges bindings connections consumers vhost-limits user-limits") {
		a[list] = `[]`
	}
	maps.Copy(a, changes)
	return a
}

// surveyOf reads a played API. The report then treats the broker as if it had accepted AMQP too.
func surveyOf(t *testing.T, a answers) *survey {
	t.Helper()
	s := &survey{config: apitypes.MigrationSource{URIs: []string{"played"}}, user: "me", LookConfig: LookConfig{
		FreeDisk: 1 << 30, Preview: func(context.Context, apitypes.OldBroker, []byte) (copier.Result, error) {
			return copier.Result{}, nil
		},
	}}
	if err := clientOf(t, a, apitypes.MigrationSource{}).survey(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	return s
}

// expectFindings compares all findings, each written as "level topic: objects".
func expectFindings(t *testing.T, report apitypes.MigrationReport, want ...string) {
	t.Helper()
	var got []string
	for _, f := range report.Findings {
		got = append(got, strings.TrimSuffix(f.Level+" "+f.Topic+": "+strings.Join(f.Objects, ", "), ": "))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the findings are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestReportOnRabbitMQ3WithPlugins(t *testing.T) {
	report := surveyOf(t, played("3.13.7", answers{
		"definitions": `{"users":[{"name":"me","password_hash":"eA=="}],"permissions":[{"user":"me","vhost":"/","configure":"^$","write":".*","read":".*"}]}`,
		"queues": `[{"name":"log","type":"stream","messages_ready":7},{"name":"mine","exclusive":true,"messages_ready":1},
			{"name":"big","messages_ready":5,"messages_unacknowledged":2,"message_bytes":2000000000,"arguments":{"x-queue-type":"undefined"}},
			{"name":"ring","messages_ready":0,"effective_policy_definition":{"max-length":9,"message-ttl":1}},
			{"name":"full","messages_ready":0,"arguments":{"x-max-length":9,"x-overflow":"reject-publish"}},
			{"name":"one","messages_ready":0,"type":"quorum","arguments":{"x-single-active-consumer":true}},{"name":"lost","state":"down"},
			{"name":"sharding: parts - rabbit@a - 0","messages_ready":0}]`,
		"exchanges": `[{"name":"later","type":"x-delayed-message","messages_delayed":3},{"name":"seen","type":"x-recent-history"},{"name":"parts","type":"x-modulus-hash"}]`,
		"consumers": `[{"queue":{"name":"big"},"exclusive":true,"channel_details":[]}]`,
		"connections": `[{"user":"me","peer_host":"h1","protocol":"AMQP 1.0"},{"user":"me","peer_host":"h4","protocol":"Web AMQP 1.0"},
			{"user":"me","peer_host":"h5","protocol":"JMS 2.0"},
			{"user":"ldap","peer_host":"h2","protocol":"AMQP 0-9-1"},
			{"user":"me","peer_host":"h3","auth_mechanism":"EXTERNAL","protocol":"Web STOMP 1.2"},{"name":"shovel","user":"none","type":"direct","protocol":"Direct 0-9-1"}]`,
		"user-limits": `[{"user":"me","value":{"max-connections":6}}]`,
	})).report()
	expectFindings(t, report,
		"left-out delayed-messages: later (3 waiting messages)", "left-out caches: exchange seen", "left-out shards: parts",
		"left-out streams: log (7 messages)", "left-out protocols: JMS 2.0: me (h5)", "left-out external-users: ldap", "unread counts: lost",
		"warning permissions: /", "warning hashes: parts", "warning listeners: Web AMQP 1.0: me (h4), Web STOMP 1.2: me (h3)",
		"warning certificate-logins: me (h3)", "warning disk", "warning exclusive-consumers: big",
		"warning single-active-consumer: one", "warning length-limits: ring", "warning queues-down: lost", "warning connection-limits: user me (limit 6)",
		"note temporary-queues: mine (1 message)", "note internal-clients: shovel", "note version", "note unacked: big (2 unacked messages)",
		"note full-queues: full", "note ttl: ring")
	if report.Comes.Messages != 7 || report.Connections != 6 {
		t.Errorf("the report has %d messages and %d connections, want 7 and 5", report.Comes.Messages, report.Connections)
	}
}

func TestReportSaysWhichPartsOfMQTTMove(t *testing.T) {
	expectFindings(t, surveyOf(t, played("3.10.8", answers{"connections": `[{"user":"me","peer_host":"h1","type":"direct","protocol":"MQTT 3.1.1"}]`})).report(),
		"warning listeners: MQTT 3.1.1: me (h1)", "warning mqtt-retained", "note version")
	expectFindings(t, surveyOf(t, played("3.10.8", answers{"queues": `[{"name":"mqtt-subscription-aqos1","messages_ready":1}]`})).report(),
		"warning mqtt-retained", "note mqtt-sessions: mqtt-subscription-aqos1", "note version")
}

func TestReportOnRabbitMQ4(t *testing.T) {
	queues := answers{"queues": `[{"name":"a","type":"quorum","messages_ready":0},{"name":"b","messages_ready":0},
		{"name":"c","type":"quorum","messages_ready":0,"arguments":{"x-delivery-limit":-1}}]`}
	expectFindings(t, surveyOf(t, played("4.2.5", queues)).report(), "note version", "note delivery-limits: a")
	expectFindings(t, surveyOf(t, played("4.3.0-rc.1", queues)).report(), "warning nacks: a", "note version", "note delivery-limits: a")
}

func TestReportOnLavinMQ(t *testing.T) {
	report := surveyOf(t, played("", answers{
		"whoami": `{"name":"me","tags":"monitoring,administrator"}`, "overview": `{"lavinmq_version":"4.0.0"}`,
		"queues":    `[{"name":"jobs","ready":4,"unacked":0,"total_bytes":40},{"name":"amq.delayed-later","ready":2}]`,
		"exchanges": `[{"name":"later","type":"topic","arguments":{"x-delayed-exchange":true}}]`,
	})).report()
	expectFindings(t, report, "left-out delayed-messages: later (2 waiting messages)")
	if old := report.OldBroker; old.Product != "LavinMQ" || IsRabbitMQ(old, 4, 0) || report.Comes.Messages != 4 || report.Comes.Bytes != 40 {
		t.Errorf("the report is %+v, want LavinMQ with 4 messages and 40 bytes", report)
	}
}

func TestDefinitionsOfLavinMQStayMarked(t *testing.T) {
	for _, tag := range []string{"administrator", "monitoring"} { // The second user may not export.
		const marked = `{"lavinmq_version":"4.0.0"}`
		old := played("", answers{
			"whoami": `{"name":"me","tags":"` + tag + `"}`, "overview": marked, "definitions": marked,
			"exchanges/%2F": `[]`, "queues/%2F": `[]`, "bindings/%2F": `[]`,
		})
		text, err := clientOf(t, old, apitypes.MigrationSource{}).Definitions(t.Context())
		if err != nil || !strings.HasSuffix(string(text), marked[1:]) {
			t.Errorf("%s: the definitions are %s (error %v), want LavinMQ's version in them", tag, text, err)
		}
	}
}

func TestReportOnASharedPlanOfCloudAMQP(t *testing.T) {
	s := surveyOf(t, answers{
		"whoami": `{"name":"me","tags":["policymaker"]}`, "overview": `{"rabbitmq_version":"4.1.0"}`, "vhosts": `[{"name":"me"}]`,
		"connections": `[]`, "consumers/me": `[]`, "parameters": `[]`, "policies": `[{"vhost":"me","name":"p"}]`,
		"vhost-limits":      `[{"vhost":"me","value":{"max-connections":20}}]`,
		"operator-policies": `[{"vhost":"me","name":"cap","pattern":".*","apply-to":"queues","priority":1,"definition":{"max-length":10}}]`,
		"queues/me":         `[{"vhost":"me","name":"q","type":"quorum","messages_ready":1,"arguments":{"x-delivery-limit":-1}},{"vhost":"me","name":"own","exclusive":true}]`,
		"exchanges/me":      `[{"vhost":"me","name":""},{"vhost":"me","name":"amq.topic"},{"vhost":"me","name":"x","type":"fanout"}]`,
		"bindings/me": `[{"vhost":"me","source":"","destination":"q","destination_type":"queue"},
			{"vhost":"me","source":"amq.topic","destination":"q","destination_type":"queue"},
			{"vhost":"me","source":"x","destination":"own","destination_type":"queue"}]`,
	})
	s.old.Service = cloudAMQP
	expectFindings(t, s.report(), "unread lists: users, permissions, topic permissions, global parameters, consumers", "unread connections",
		"warning lock-out", "note temporary-queues: own", "note version", "note service")
	const path = "[queues.#.arguments.x-queue-type,exchanges.#.name,bindings.#.source,policies.#.name,parameters.#.name,parameters.0.value.apply-to]"
	const want = `[["quorum"],["x"],["amq.topic"],["p"],["cap","limits"],"queues"]`
	if got := gjson.GetBytes(s.definitions.encode(), path).Raw; got != want {
		t.Errorf("the rebuilt definitions have %s, want %s", got, want)
	}
}

func TestReportOnAmazonMQ(t *testing.T) {
	s := surveyOf(t, played("3.13.7", nil))
	s.old.Service = amazonMQ
	s.preview.LeftOut = []apitypes.LeftOut{{Kind: "policy", Name: "default_operator_policy_AWS_managed", Reason: "hosted"}}
	expectFindings(t, s.report(), "left-out policy-definitions: policy 'default_operator_policy_AWS_managed': hosted", "note version", "note service")
}

func TestReportNamesTheVhostsThatAMonitoringUserCannotRead(t *testing.T) {
	report := surveyOf(t, played("4.2.5", answers{
		"whoami": `{"name":"me","tags":["monitoring"]}`, "vhosts": `[{"name":"/"},{"name":"closed"}]`,
		"exchanges/%2F": `[]`, "bindings/%2F": `[]`, "queues/%2F": `[{"vhost":"/","name":"q","messages_ready":3}]`,
	})).report()
	expectFindings(t, report, "unread vhosts: closed",
		"unread lists: users, permissions, topic permissions, global parameters, policies, parameters, operator policies, consumers", "warning lock-out", "note version")
	if report.Comes.Messages != 3 {
		t.Errorf("the report has %d messages, want 3", report.Comes.Messages)
	}
}

func TestReportNamesTheGuestsFromOtherHosts(t *testing.T) {
	report := surveyOf(t, played("3.13.7", answers{
		"connections": `[{"user":"guest","peer_host":"172.17.0.3"},{"user":"guest","peer_host":"::1"},{"user":"app","peer_host":"172.17.0.4"}]`,
	})).report()
	expectFindings(t, report, "warning remote-guest: guest (172.17.0.3)", "note version")
}

func TestReportComparesTheEffectivePolicies(t *testing.T) {
	s := surveyOf(t, played("4.2.5", answers{"queues": `[
		{"vhost":"/","name":"same","messages_ready":0,"effective_policy_definition":{"max-length":5,"ha-mode":"all"}},
		{"vhost":"/","name":"skipped","messages_ready":0,"effective_policy_definition":[]},{"vhost":"/","name":"silent","messages_ready":0}]`}))
	s.preview.Policies = map[string][]policies.Policy{"/": {
		{Name: "p", Pattern: "^s", ApplyTo: "all", Definition: map[string]any{"max-length": int64(9)}},
		{Name: "cap", Operator: true, Pattern: "^same$", ApplyTo: "queues", Definition: map[string]any{"max-length": int64(5)}},
	}}
	expectFindings(t, s.report(), "unread effective-policies: silent",
		"warning effective-policies: skipped: max-length is not set there, and 9 here", "warning length-limits: same", "note version")
}

func TestEachNodeOfAClusterWithoutANameIsTheSameBroker(t *testing.T) {
	s := surveyOf(t, played("4.2.5", answers{
		"overview": `{"rabbitmq_version":"4.2.5","node":"rabbit@mq1","cluster_name":"rabbit@mq1.example"}`,
		"nodes":    `[{"name":"rabbit@mq1"},{"name":"rabbit@mq2"},{"name":"second@mq1"}]`,
	}))
	for name, want := range map[string]bool{"rabbit@mq2.example": false, "second@mq1.example": false, "rabbit@mq3.example": true, "east": true} {
		s.greeting = greeting{"cluster_name": name}
		if report := s.report(); report.Has(blocker) != want {
			t.Errorf("AMQP leads to %s, and the report has a blocker: %v; want %v", name, !want, want)
		}
	}
}
