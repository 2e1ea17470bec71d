package oldbroker

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

// connectionsPerVhost is the most connections that a migration opens to one vhost of the old broker.
const connectionsPerVhost = 6

// checkAccess reports what keeps the migration from using the old broker.
func (s *survey) checkAccess(f *findings) {
	if !s.hasAMQP() {
		f.add(leftOut, "messages", "Without an AMQP URI, only the definitions come. The management API can't pass messages safely.",
			"Give the old broker's AMQP URI to bring the messages too.")
		return
	}
	if s.amqpFailure != nil {
		f.add(blocker, "amqp", fmt.Sprintf("This cluster can't connect to the old broker over AMQP: %v.", s.amqpFailure),
			"Check the URI. Every broker of this cluster must be able to reach that address.")
	}
	f.about(s.refusedVhosts, blocker, "vhost-access", fmt.Sprintf("The old broker refuses the user '%s' access to these vhosts.", s.user),
		"Give the user all permissions there, and check the connection limits. Or select other vhosts with --vhost.")
	if name := s.greeting.text("cluster_name"); name != "" && s.names != nil && s.old.ClusterName != "" && !slices.Contains(s.names, name) {
		f.add(blocker, "two-brokers", fmt.Sprintf("The AMQP URI leads to the cluster '%s', but the management API belongs to '%s'.", name, s.old.ClusterName),
			"Give the management API of the same cluster with --from-api.")
	}
	f.about(s.old.NodesDown, warning, "nodes-down", "These nodes of the old broker are down, or partitioned. The report may lack their queues.",
		"Start them, or remove them from their cluster. The finish refuses until then.")
	if s.uriVhost != "" && len(s.vhosts) > 1 && len(s.config.Vhosts) == 0 {
		f.add(warning, "all-vhosts", fmt.Sprintf("The URI names the vhost '%s', but all %d vhosts come along.", s.uriVhost, len(s.vhosts)),
			"To migrate only some vhosts, select them with --vhost.")
	}
	var narrow []string
	for _, p := range s.definitions["permissions"] {
		isNarrow := func(right string) bool {
			return !slices.Contains([]string{".*", "^.*", "^.*$", ".+"}, p.Get(right).Str)
		}
		if p.Get("user").Str == s.user && slices.ContainsFunc([]string{"configure", "write", "read"}, isNarrow) {
			narrow = append(narrow, p.Get("vhost").Str)
		}
	}
	f.about(narrow, warning, "permissions", fmt.Sprintf("The user '%s' has limited permissions in these vhosts of the old broker.", s.user),
		"Give the user all permissions. The migration reads every queue, and declares objects named "+pumps.MigrationPrefix+"*.")
}

// checkUnread reports what the look could not see.
func (s *survey) checkUnread(f *findings) {
	if s.me == nil {
		f.add(unread, "no-api", "With AMQP alone, the migration can't see clients, unacked messages, subscribers, or objects that you didn't name.",
			"Move subscribers together with their publishers. Use --drain once all clients have moved, and lock them out yourself.")
		if len(s.config.Definitions) == 0 {
			f.add(unread, "definitions", "AMQP doesn't show a queue's arguments and bindings. A missing queue is made durable, without either.",
				"Give a file from 'rabbitmqctl export_definitions' with --definitions, or declare the queues in this cluster first.")
		}
		return
	}
	f.about(s.unreadVhosts, unread, "vhosts", fmt.Sprintf("The user '%s' may not list the objects of these vhosts.", s.me.name),
		"Give the user permissions there, or select other vhosts with --vhost.")
	advice := "Use a user with the tag administrator. Or create the missing objects in this cluster yourself."
	if s.me.isAdministrator() {
		advice = "Check these lists yourself, and create the missing objects in this cluster."
	}
	f.about(s.unreadLists, unread, "lists", fmt.Sprintf("The old broker doesn't show these lists to the user '%s'. The report and the migration omit their objects.", s.me.name), advice)
	if !s.knowsClients {
		f.add(unread, "connections", "The old broker doesn't show all connections to this user. So the migration can't tell when the last client has left.",
			"Use a user with the tag monitoring or administrator. Or use --drain once all clients have moved.")
	}
	f.about(s.bridged(func(q *Queue) bool { return !q.Counted }), unread, "counts",
		"The management API has no counts for these queues, so the totals omit them. The queues are new or down, or statistics are off.",
		"Look again in a few seconds. The migration itself counts over AMQP.")
}

// checkLimits reports connection limits that the migration could reach, and those that it can't set.
func (s *survey) checkLimits(f *findings) {
	inVhost, ofUser := make(map[string]int64), int64(0)
	for _, client := range s.clients {
		inVhost[client.Vhost]++
		if client.User == s.user {
			ofUser++
		}
	}
	var tight []string
	for _, vhost := range s.vhosts {
		if most, limited := s.vhostLimits[vhost]; limited && inVhost[vhost]+connectionsPerVhost > most {
			tight = append(tight, fmt.Sprintf("vhost %s (limit %d)", vhost, most))
		}
	}
	if most, limited := s.userLimits[s.user]; limited && ofUser+int64(connectionsPerVhost*len(s.vhosts)) > most {
		tight = append(tight, fmt.Sprintf("user %s (limit %d)", s.user, most))
	}
	f.about(tight, warning, "connection-limits", fmt.Sprintf("The migration needs up to %d connections for each vhost. These limits leave less room.", connectionsPerVhost),
		"Raise max-connections at the old broker, or move some clients first.")
	if s.me != nil && (!s.me.isAdministrator() || (!s.knowsUserLimit && len(s.config.Vhosts) == 0)) {
		f.add(warning, "lock-out", "The finish can't lock clients out of the old broker. That needs the tag administrator, and user limits (RabbitMQ 3.8.10 or later).",
			"Change the old passwords, or close the port, after the finish.")
	}
}

// checkClients reports the clients that can't move as they are.
func (s *survey) checkClients(f *findings) {
	users := make(map[string]bool)
	for _, user := range s.definitions["users"] {
		users[user.Get("name").Str] = true
	}
	permitted := make(map[string]bool)
	for _, permission := range s.definitions["permissions"] {
		permitted[permission.Get("user").Str] = true
	}
	var foreign, optional, certified, guests, unknown, internal []string
	for _, client := range s.clients {
		switch {
		case client.Internal:
			internal = append(internal, client.String())
			continue
		case !client.speaks(alwaysServed) && !client.speaks(servedOnDemand) && client.Protocol != "":
			foreign = append(foreign, client.Protocol+": "+client.String())
		case client.Mechanism == "EXTERNAL":
			certified = append(certified, client.String())
		case client.User == "guest" && client.Host != "localhost" && !net.ParseIP(client.Host).IsLoopback():
			guests = append(guests, client.String())
		}
		if client.speaks(servedOnDemand) {
			optional = append(optional, client.Protocol+": "+client.String())
		}
		if len(users) > 0 && !users[client.User] {
			unknown = append(unknown, client.User)
		}
	}
	for _, user := range s.definitions["users"] {
		if name := user.Get("name").Str; user.Get("password_hash").Str == "" && user.Get("password").Str == "" && permitted[name] {
			unknown = append(unknown, name)
		}
	}
	f.about(distinct(foreign), leftOut, "protocols", "These clients use a protocol that MirrorMQ doesn't accept from clients.",
		"Change them to AMQP. Or keep the old broker for them, and connect it with a shovel.")
	f.about(distinct(optional), warning, "listeners", "These clients use a protocol whose listener is off by default. A migration copies no settings for protocols.",
		"Before these clients move, start the brokers with the listener's flag, such as --mqtt or --web-stomp, or with --rabbitmq-config.")
	f.about(distinct(certified), warning, "certificate-logins", "These clients log in with a certificate alone (EXTERNAL). A migration copies no settings for logins.",
		"Give the brokers the old broker's settings for certificates before these clients move.")
	f.about(distinct(guests), warning, "remote-guest", "These clients log in as guest from another host. By default, MirrorMQ accepts guest only over loopback.",
		"Give each client a user of its own before it moves, or start the brokers with --remote-guest.")
	f.about(distinct(unknown), leftOut, "external-users", "The old broker stores no password for these users. They may come from LDAP or OAuth.",
		"Give the brokers the old broker's settings for logins, before these clients move.")
	f.about(distinct(internal), note, "internal-clients",
		"The old broker's own shovels and federation links keep it busy, so the drain waits for the finish.",
		"To stop them there, the finish needs the tag administrator. Without it, use --drain once all other clients have moved.")
}

// checkMQTT reports the state of MQTT that stays behind. The old broker's API doesn't show that state, so
// clients and the queues of sessions stand for it.
func (s *survey) checkMQTT(f *findings) {
	sessions := s.bridged(func(q *Queue) bool { return strings.HasPrefix(q.Name, "mqtt-subscription-") })
	if len(sessions) > 0 || slices.ContainsFunc(s.clients, func(c Connection) bool { return c.speaks([]string{"MQTT"}) }) {
		f.add(warning, "mqtt-retained", "MQTT's retained messages and wills stay at the old broker.",
			"Publish the retained messages again in this cluster. A client sets its will anew when it connects.")
	}
	f.about(sessions, note, "mqtt-sessions", "These queues of persistent MQTT sessions come with their bindings. A client continues its session when it connects to this cluster.",
		"Let a client of MQTT 5 subscribe again if it needs its subscriptions' options or identifiers.")
}

// checkVersion reports how the old broker's version or service affects the migration.
func (s *survey) checkVersion(f *findings) {
	switch {
	case !s.hasAMQP():
		return
	case IsRabbitMQ(s.old, 4, 3):
		f.add(note, "version", "From 4.3 on, RabbitMQ refuses non-durable shared queues, and a passive declare needs a permission for the queue.",
			"Declare new queues as durable until the finish, so that the old broker accepts them too.")
		f.about(s.bridged(func(q *Queue) bool { return q.Type == "quorum" && s.limitsDeliveries(q) }), warning, "nacks",
			"From 4.3 on, RabbitMQ doesn't count a nack towards the delivery limit of these queues. MirrorMQ does, except in a queue with delayed retry.",
			"If consumers retry with nack, raise the limit in this cluster before they move.")
	case IsRabbitMQ(s.old, 3, 8):
		f.add(note, "version", "The old broker closes a channel that holds a message for too long, by default 30 minutes. MirrorMQ has no such timeout by default.",
			"Don't let an alarm of this cluster last that long. The held messages would come again, marked as redelivered.")
	case IsRabbitMQ(s.old, 1, 0) && !IsRabbitMQ(s.old, 3, 8):
		f.add(warning, "version", "The migration is made for RabbitMQ 3.8 and later.", "Try it with a copy of the old broker first.")
	}
	switch s.old.Service {
	case amazonMQ:
		f.add(note, "service", "Amazon MQ listens only on the ports 5671 and 443. This cluster makes all connections.",
			"Allow both ports for every broker of this cluster, in the old broker's security group.")
	case cloudAMQP:
		f.add(note, "service", fmt.Sprintf("CloudAMQP's shared plans limit connections and messages. The migration needs up to %d connections for each vhost.", connectionsPerVhost),
			"Check that your plan has room for them, and for the messages that pass.")
	}
}
