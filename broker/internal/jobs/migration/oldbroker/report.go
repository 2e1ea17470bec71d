package oldbroker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// maxObjects limits the objects that one finding names.
const maxObjects = 100

// Short names for the levels of findings.
const (
	blocker = apitypes.FindingBlocker
	leftOut = apitypes.FindingLeftOut
	unread  = apitypes.FindingUnread
	warning = apitypes.FindingWarning
	note    = apitypes.FindingNote
)

var levels = []string{blocker, leftOut, unread, warning, note}

type findings []apitypes.Finding

// add adds a finding about the old broker as a whole.
func (f *findings) add(level, topic, text, advice string) {
	*f = append(*f, apitypes.Finding{Level: level, Topic: topic, Text: text, Advice: advice})
}

// about adds a finding about some objects, unless there are none.
func (f *findings) about(objects []string, level, topic, text, advice string) {
	if shown := min(len(objects), maxObjects); shown > 0 {
		*f = append(*f, apitypes.Finding{Level: level, Topic: topic, Text: text, Advice: advice, Objects: objects[:shown], More: len(objects) - shown})
	}
}

func (s *survey) report() apitypes.MigrationReport {
	report := apitypes.MigrationReport{OldBroker: s.old, Vhosts: s.vhosts, Comes: s.preview.Comes, Connections: -1}
	if s.knowsClients {
		report.Connections = len(s.clients)
	}
	f := findings{}
	s.checkAccess(&f)
	s.checkUnread(&f)
	s.checkDefinitions(&f)
	s.checkPolicies(&f)
	s.checkExchanges(&f)
	s.checkStreams(&f)
	s.checkClients(&f)
	s.checkMQTT(&f)
	s.checkVersion(&f)
	if s.hasAMQP() {
		for _, q := range s.queues {
			if q.IsBridged() {
				report.Comes.Messages += q.Ready + q.Unacked
				report.Comes.Bytes += q.Bytes
			}
		}
		s.checkDisk(&f, report.Comes)
		s.checkQueueNames(&f)
		s.checkConsumers(&f)
		s.checkQueueSettings(&f)
		s.checkLimits(&f)
	}
	base.SortStable(f, func(a, b apitypes.Finding) int { return slices.Index(levels, a.Level) - slices.Index(levels, b.Level) })
	report.Findings = f
	return report
}

func (s *survey) hasAMQP() bool { return len(s.config.URIs) > 0 }

// label names a queue or an exchange, with its vhost if the migration has several.
func (s *survey) label(name apitypes.QueueName) string {
	if len(s.vhosts) == 1 {
		return name.Name
	}
	return name.Name + " in " + name.Vhost
}

// counted is label with a number, such as "orders (12 messages)".
func (s *survey) counted(name apitypes.QueueName, n uint64, unit string) string {
	if n == 0 {
		return s.label(name)
	}
	if n == 1 {
		unit = strings.TrimSuffix(unit, "s")
	}
	return fmt.Sprintf("%s (%d %s)", s.label(name), n, unit)
}

// bridged returns the labels of the bridged queues that match.
func (s *survey) bridged(matches func(*Queue) bool) (labels []string) {
	for i := range s.queues {
		if q := &s.queues[i]; q.IsBridged() && matches(q) {
			labels = append(labels, s.label(q.QueueName))
		}
	}
	return labels
}

func distinct(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
