package operations

import (
	"context"
	"crypto/rand"
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Admit implements httpserver.Authenticator.
func (s *Source) Admit(user string, remote net.Addr) error { return s.Logins.Admit(user, remote) }

// SessionKey implements httpserver.Authenticator.
func (s *Source) SessionKey(ctx context.Context, create bool) (key string, err error) {
	if err := s.Opened(); err != nil {
		return "", err
	}
	if key = read(s, (*topology.State).SessionKey); key == "" && create {
		err = s.propose(ctx, false, topology.AppendKeepSessionKey(raftgroup.TakeOps(), rand.Text()+rand.Text()), nil)
		key = read(s, (*topology.State).SessionKey) // Another broker's key may have been stored first.
	}
	return key, err
}

// EndSessions implements httpserver.Authenticator. It does nothing as long as a broker in the cluster may
// still run version 0.2.0.
func (s *Source) EndSessions(ctx context.Context, user string) error {
	if s.Metadata.FormatLevel() < topology.SessionEpochLevel {
		return nil
	}
	return s.propose(ctx, false, topology.AppendRaiseSessionEpoch(raftgroup.TakeOps(), user, s.SessionEpoch(user)+1), nil)
}

// SessionEpoch implements httpserver.Authenticator.
func (s *Source) SessionEpoch(user string) uint64 {
	return read(s, func(state *topology.State) uint64 { return state.SessionEpoch(user) })
}
