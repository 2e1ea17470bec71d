package membership

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// surveyInterval is the pause between two surveys.
	surveyInterval = time.Second
	// lookupTimeout bounds the lookup of Founding.Service, and maxAsked the number of its addresses.
	lookupTimeout = 2 * time.Second
	maxAsked      = 64
	// noMember is the raft id in a survey's request. Releases up to 0.4.0 take the request for a question
	// about that member, and decline it. Without an id, they would admit the sender.
	noMember = 1<<64 - 1
)

// standing is a broker's answer to a survey.
type standing struct {
	Name string `json:"name"`
	// IsEmpty is true if the broker belongs to no cluster yet.
	IsEmpty bool `json:"empty,omitempty"`
	// Expects is true if the sender is a founder of the broker's cluster.
	Expects bool `json:"expects,omitempty"`
}

// survey holds the answers of brokers that are not connected to this one, such as those with another list.
type survey struct {
	// clusters holds the addresses of the brokers whose cluster this broker can only join.
	clusters []string
	// empty holds the names of the listed brokers that belong to no cluster.
	empty []string
	// mayHaveData is true if a listed broker was reached, and has not said that it is empty.
	mayHaveData bool
}

func (m *Member) answerSurvey(r joinRequest) *standing {
	return &standing{Name: m.name, IsEmpty: m.Cluster.IsFounding(), Expects: m.Cluster.Expects(r.Name, r.Founders, r.Identity)}
}

// survey asks the named brokers, and all addresses of f.Service, in parallel. It asks no broker through
// external NATS, where a broker of any cluster might answer.
func (l *Link) survey(ctx context.Context, f Founding, names []string) (s survey) {
	config := l.Config()
	if config.NATS != "" {
		return s
	}
	asked := make(map[string]string) // names by address; "" for any name
	for _, at := range lookUp(ctx, f.Service) {
		asked[at] = ""
	}
	for _, name := range names {
		asked[config.Peers[name]] = name
	}
	founders := slices.Sorted(maps.Keys(config.Peers))
	request, _ := json.Marshal(joinRequest{Name: config.Name, Identity: f.Identity, Member: noMember, Founders: founders}) // It always encodes.
	var mu sync.Mutex
	var asking sync.WaitGroup
	for at, name := range base.InKeyOrder(asked) {
		asking.Go(func() {
			reply, err := backbone.AskOnce(ctx, config, []string{at}, request)
			mu.Lock()
			defer mu.Unlock()
			s.add(at, name, reply, err)
		})
	}
	asking.Wait()
	return s
}

func (s *survey) add(at, name string, reply []byte, err error) {
	var answer joinAnswer
	isListed := name != ""
	switch {
	case err != nil && !errors.Is(err, backbone.ErrNoAnswer): // The broker is silent.
	case json.Unmarshal(reply, &answer) != nil || answer.Standing == nil:
		s.mayHaveData = s.mayHaveData || isListed
	case isListed && answer.Standing.Name != name: // The address is stale.
	case answer.Standing.IsEmpty:
		s.empty = append(s.empty, answer.Standing.Name)
	case answer.Standing.Expects:
		s.mayHaveData = s.mayHaveData || isListed
	default:
		s.clusters = append(s.clusters, at)
	}
}

// lookUp returns the addresses behind HOST:PORT. It returns none for "", or if the name doesn't resolve.
func lookUp(ctx context.Context, service string) (addresses []string) {
	host, port, err := net.SplitHostPort(service)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupHost(ctx, host)
	for _, ip := range ips[:min(len(ips), maxAsked)] {
		addresses = append(addresses, net.JoinHostPort(ip, port))
	}
	return addresses
}
