package logins

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
)

// everyVhost is for the tests of tags. Without a query for access, the broker would not start.
const everyVhost = "auth_ldap.queries.vhost_access = {constant, true}\n"

const directoryQueries = `[{rabbitmq_auth_backend_ldap, [
  {tag_queries, [
    {administrator, {in_group, "cn=admins,ou=far,dc=x"}},
    {monitoring, {in_group_nested, "cn=everyone,dc=x", "member", one_level}},
    {policymaker, {in_group_nested, "cn=admins,dc=x"}},
    {management, {constant, true}}]},
  {vhost_access_query, {match, "${client_id}", "^${username}-"}},
  {resource_access_query, {equals, "${client_id}", "alice-1"}},
  {topic_access_query, {'not', {equals, "${routing_key}", "${username}.${variable_map.client_id}"}}}]}].
`

const directorySettings = "auth_backends.1 = ldap\nauth_backends.2 = internal\nauth_ldap.timeout = infinity\n" +
	"auth_ldap.user_dn_pattern = cn=${username},dc=x\nauth_ldap.group_lookup_base = dc=x\n"

func TestQueriesOutlastReferralsAndLimitsAndKnowTheClient(t *testing.T) {
	systemtest.Suite(t)
	settings := startSlapd(t).settings() + directorySettings
	onBoth(t, func(t *testing.T, program launch.Program, _ bool) {
		b := start(t, program, settings, withAdvanced(t, directoryQueries), func(c *launch.Config) { c.MQTT = true })
		for user, want := range map[string]string{"alice": "alice[management monitoring policymaker]", "carol": "carol[management]"} {
			if got := whoIs(t, b, user, "secret"); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		const login = "clean=1 user=alice password=secret client="
		stranger := mqtttest.Dial(t, b.Config.MQTTAddress(), 5)
		stranger.Send("CONNECT " + login + "bob-1")
		stranger.Expect("CONNACK reason=0x87")
		mqtttest.Dial(t, b.Config.MQTTAddress(), 4).Connect(login + "alice-1").Publish("qos=1 topic=open")
		for client, topic := range map[string]string{"alice-1": "alice/alice-1", "alice-2": "open"} {
			c := mqtttest.Dial(t, b.Config.MQTTAddress(), 4).Connect(login + client)
			c.Send("PUBLISH id=1 qos=1 topic=" + topic)
			c.ExpectEnd()
		}
	})
}

func TestAnAttributeThatCannotBeSearchedProvesNoAbsence(t *testing.T) {
	systemtest.Suite(t)
	b := start(t, mirrorMQ(t), startSlapd(t).settings()+directorySettings+everyVhost+`auth_ldap.queries.tags = [`+
		`{management, {'not', {in_group, "cn=4,ou=many,dc=x"}}}, {monitoring, {'not', {in_group, "cn=staff,dc=x", "membr"}}},`+
		`{policymaker, {'not', {in_group_nested, "cn=staff,dc=x", "membr"}}}]`+"\n")
	if got, want := whoIs(t, b, "alice", "secret"), "alice[management]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAnIncompleteAnswerProvesNoAbsence(t *testing.T) {
	systemtest.Suite(t)
	b := start(t, mirrorMQ(t), startSlapd(t).settings()+directorySettings+everyVhost+`auth_ldap.queries.tags = [`+
		`{management, {in_group_nested, "cn=0,ou=many,dc=x"}}, {monitoring, {'not', {in_group_nested, "cn=4,ou=many,dc=x"}}},`+
		`{policymaker, {'not', {exists, "cn=a,ou=far,dc=x"}}}, {administrator, {'not', {exists, "no DN"}}}]`+"\n")
	for user, want := range map[string]string{"bob": "bob[monitoring]", "carol": "carol[management]"} {
		if got := whoIs(t, b, user, "secret"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
