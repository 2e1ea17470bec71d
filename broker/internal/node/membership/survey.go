package membership

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
)

// Before an empty broker founds a cluster, it must rule out that one exists. The backbone doesn't connect brokers
// whose --cluster lists differ, so the broker asks the unconnected ones directly. This survey travels as a
// joinRequest. It goes to listed brokers, and to all addresses behind Founding.Service, a DNS name. In Kubernetes,
// those addresses are the pods of a Service.
//
// A broker is "listed" if this broker's --cluster names it. Endpoint.survey asks, Member.answerSurvey answers with a
// standing, and survey.add sorts each answer into the result. Member.Found and Endpoint.FoundAlone decide by that
// result whether to found a cluster, to join one, or to wait.

const (
	// surveyInterval is the pause between two surveys.
	surveyInterval = time.Second
	// lookupTimeout bounds the lookup of Founding.Service, and maxAsked the number of its addresses.
	lookupTimeout = 2 * time.Second
	maxAsked      = 64
	// noMember is a raft id that no broker has. A survey carries it, so that no broker takes the request for a join,
	// and adds the sender.
	noMember = 1<<64 - 1
)

// standing is a broker's answer to a survey. Below, "the broker" answers, and "the sender" has asked.
type standing struct {
	Name string `json:"name"`
	// IsEmpty is true if the broker belongs to no cluster yet.
	IsEmpty bool `json:"empty,omitempty"`
	// Expects is true if the sender is a founder of the broker's cluster.
	Expects bool `json:"expects,omitempty"`
	// Founders holds the sorted names of the brokers that have founded the broker's cluster.
	Founders []string `json:"founders,omitempty"`
	// IsStranger is true if the broker knows no member with the sender's name.
	IsStranger bool `json:"stranger,omitempty"`
	// Witness is set by an empty broker that has seen a cluster. It names a broker of that cluster.
	Witness string `json:"witness,omitempty"`
	// Claim is set on external NATS. Release 0.7.0 omits it.
	Claim *claim `json:"claim,omitempty"`
}

// parseStanding returns the standing in the reply to a survey, or nil if the reply has none.
func parseStanding(reply []byte) *standing {
	var answer joinAnswer
	if json.Unmarshal(reply, &answer) != nil {
		return nil
	}
	return answer.Standing
}

// survey holds the answers of brokers that are not connected to this one, such as those with another list.
type survey struct {
	// clusters holds the addresses of the brokers that have a cluster of which this broker is no founder.
	clusters []string
	// empty holds a name for each answer of a broker that belongs to no cluster, also from an address of the Service.
	empty []string
	// mayHaveData is true if a listed broker runs, and may have data: see addListed. Member.Found then doesn't
	// found a cluster without that broker.
	mayHaveData bool
	// refusal says why a listed broker has refused the login, or is "".
	refusal string
	// unknown holds the addresses of the Service's other pods that have not answered. They may have a cluster.
	unknown []string
}

// findsEmptyMajority reports whether a majority of the listed brokers belongs to no cluster. The argument names them
// all, except this broker. Each counts once, although it may have answered both at its name and as a pod of the Service.
func (s survey) findsEmptyMajority(others []string) bool {
	empty := 0
	for _, name := range others {
		if slices.Contains(s.empty, name) {
			empty++
		}
	}
	return empty > (len(others)+1)/2
}

// foundingHint tells an operator how to go on while listed brokers are missing.
const foundingHint = "start all listed brokers, with the same list and the same secret, and check the network, or your NATS servers; " +
	"if this broker should have data, mount its volume; " +
	`to found a new cluster without some brokers, start the others with --founders majority: see "Founding" under "Clusters" in the manual`

// whyWait returns the reason for a wait, given the listed brokers that have not agreed.
func (s survey) whyWait(missing []string) string {
	if len(missing) == 0 {
		return "this broker founds no cluster while other pods of its Service don't answer: " + strings.Join(s.unknown, ", ")
	}
	return "this broker has no data, and founds no cluster without " + strings.Join(missing, ", ") + "; " + cmp.Or(s.refusal, foundingHint)
}

func (m *Member) answerSurvey(r joinRequest) *standing {
	return &standing{
		Name: m.name, IsEmpty: m.Cluster.Founding.IsActive(), Expects: m.Cluster.Founding.Expects(r.Name, r.Founders, r.Identity),
		Founders: m.Layout.Members().Founders, IsStranger: m.Layout.Members().Named(r.Name) == nil, Witness: m.Endpoint.sightings.get().witness,
		Claim: m.claim(),
	}
}

func surveyRequest(config backbone.Config, f Founding) []byte {
	founders := slices.Sorted(maps.Keys(config.Peers))
	request, _ := json.Marshal(joinRequest{Name: config.Name, Identity: f.Identity, Member: noMember, Founders: founders}) // It always encodes.
	return request
}

// survey asks the named brokers, and all addresses of f.Service, in parallel. It asks no broker through
// external NATS, where a broker of any cluster might answer.
func (l *Endpoint) survey(ctx context.Context, f Founding, names []string) (s survey) {
	config := l.Config()
	if config.NATS != "" {
		return s
	}
	asked := make(map[string]string) // names by address; "" for any name
	pods := lookUp(ctx, f.Service)
	// Each other pod counts as unknown until it answers. Unknown pods delay the founding, so they are listed only
	// if the founding needs all brokers (NeedsAll).
	if len(pods) > 0 && f.NeedsAll {
		s.unknown = otherPods(pods, lookUp(ctx, config.Peers[config.Name]))
	}
	for _, at := range pods {
		asked[at] = ""
	}
	for _, name := range names {
		asked[config.Peers[name]] = name
	}
	request := surveyRequest(config, f)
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

// add records the reply or the error from one address. The name says which listed broker should be at that address.
// It is "" for an address of the Service. An address that can't be reached adds nothing.
func (s *survey) add(at, name string, reply []byte, err error) {
	if err == nil {
		s.unknown = slices.DeleteFunc(s.unknown, func(other string) bool { return other == at })
	}
	isListed := name != ""
	tookLogin := err == nil || errors.Is(err, backbone.ErrNoAnswer)
	switch {
	case isListed && errors.Is(err, backbone.ErrRefused):
		s.addRefusal(err.Error())
	case isListed && tookLogin:
		s.addListed(at, name, parseStanding(reply))
	case tookLogin:
		s.addPod(at, parseStanding(reply))
	}
}

// addRefusal records that a listed broker runs, but refuses the login, for example because it has another secret.
func (s *survey) addRefusal(why string) {
	s.mayHaveData = true
	// Keep the text that sorts first. Each survey then picks the same one, whatever the order of the replies, so it
	// is logged once.
	if s.refusal == "" || why < s.refusal {
		s.refusal = why
	}
}

// addListed records the answer from a listed broker's address. It is nil if the broker runs, but has no usable answer.
func (s *survey) addListed(at, name string, answer *standing) {
	switch {
	case answer == nil:
		s.mayHaveData = true
	case answer.Name != name: // The address is stale.
	case answer.IsEmpty:
		s.empty = append(s.empty, name)
	case answer.Expects: // The cluster counts this broker as a founder, so there is nothing to join.
		s.mayHaveData = true
	default:
		s.clusters = append(s.clusters, at)
	}
}

// addPod records the answer from an address of the Service, where a broker may have any name.
func (s *survey) addPod(at string, answer *standing) {
	switch {
	case answer == nil:
	case answer.IsEmpty:
		s.empty = append(s.empty, answer.Name)
	case !answer.Expects:
		s.clusters = append(s.clusters, at)
	}
}

// otherPods returns the Service's addresses without this broker's. It returns none if this broker's address is not
// among them, because the Service's name may then be an ordinary domain, whose hosts are no brokers.
func otherPods(pods, own []string) []string {
	isOwn := func(at string) bool { return slices.Contains(own, at) }
	if !slices.ContainsFunc(pods, isOwn) {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(slices.Values(pods)), isOwn)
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
