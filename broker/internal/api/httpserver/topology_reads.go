package httpserver

import (
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Each of these functions is an argument for read. It copies a value out of one part of the topology. The part itself
// must not leave read, because it changes once the lock is released.

func allParameters(s *topology.State) []parameters.Parameter { return s.Parameters().All() }

func allPermissions(s *topology.State) []users.Permission { return s.Users().Permissions() }

func allTopicPermissions(s *topology.State) []users.TopicPermission {
	return s.Users().TopicPermissions()
}

func mqttUsage(s *topology.State) mqttstate.Usage { return s.MQTT().Usage() }

func sessionQueuesSize(s *topology.State) int64 { return s.MQTT().SessionQueuesSize() }

func topicKeys(s *topology.State) topology.TopicKeys { return s.MQTT().TopicKeys() }

func tracingVhosts(s *topology.State) []string { return s.Parameters().TracingVhosts() }
