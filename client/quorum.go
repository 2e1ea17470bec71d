package client

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	// hearsQuorumProperty is the client property that asks which brokers the publishes wait for.
	hearsQuorumProperty = "mirrormq_hears_quorum"
	// quorumPrefix begins the answer, which is the reason in a connection.blocked that blocks nothing. The broker
	// repeats it twice a second.
	quorumPrefix = "mirrormq_quorum: "
)

// QuorumError says that an ack quorum above the majority can't be reached, because brokers are missing. It is wrapped
// in the error of a publish that runs out of time meanwhile.
type QuorumError struct {
	// Reason names the quorum and the brokers.
	Reason string

	at time.Time
}

func (e *QuorumError) Error() string { return e.Reason }

// MissingQuorum returns a *QuorumError while a publish of the client waits for missing brokers, and otherwise nil. It
// lags behind by a second or two.
func (p *Producer) MissingQuorum() error {
	p.mu.Lock()
	ch := p.mu.channel
	p.mu.Unlock()
	if ch == nil {
		return nil
	}
	return ch.session.missingQuorum()
}

// noteQuorum reports whether the reason of a connection.blocked is about an ack quorum, and then records it.
func (s *session) noteQuorum(reason string) bool {
	reason, isNotice := strings.CutPrefix(reason, quorumPrefix)
	if isNotice {
		s.shortage.Store(&QuorumError{Reason: reason, at: time.Now()})
	}
	return isNotice
}

func (s *session) missingQuorum() error {
	if e := s.shortage.Load(); e != nil && time.Since(e.at) < warningLife {
		return e
	}
	return nil
}

// withMissingQuorum adds the missing brokers, if there are any, to the cause of a failure.
func (s *session) withMissingQuorum(cause error) error {
	if missing := s.missingQuorum(); missing != nil {
		return fmt.Errorf("%w: %w", missing, cause)
	}
	return cause
}

// checkRaisedQuorum validates ProducerConfig.AckQuorum.
func checkRaisedQuorum(quorum string) error {
	switch n, _ := strconv.Atoi(quorum); {
	case quorum == "", quorum == "majority", quorum == "all", n > 1:
		return nil
	case quorum == "leader", n == 1:
		return fmt.Errorf("client: AckQuorum %q: a producer can only raise a queue's quorum; set Queue.AckQuorum or a policy instead", quorum)
	}
	return fmt.Errorf("client: AckQuorum %q: must be majority, all or a number", quorum)
}
