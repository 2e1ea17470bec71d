package httpserver

import (
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// queueHandlers serves the lists of queues.
type queueHandlers struct {
	*local
	source     queueSource
	peers      *peers
	declareAPI *declareHandlers
}

type queueSource interface {
	Queues() []apitypes.Queue // in any order
	// Describe returns the named queues in the order of the names. It omits deleted queues.
	Describe([]apitypes.QueueName) []apitypes.Queue
	// Queue returns one queue and its consumers.
	Queue(vhost, name string) (apitypes.Queue, []apitypes.Consumer, error)
	// Holders returns this broker's channels that hold unacked messages of a queue.
	Holders(vhost, queue string) []apitypes.Holder
	BindingsTo(vhost, destination string, toExchange bool) []apitypes.Binding
	QueueNames() []apitypes.QueueName
	AddHeadTimestamps([]apitypes.Queue)
}

func queueName(q *apitypes.Queue) string { return q.Name }

func compareQueues(a, b apitypes.Queue) int { return a.Key().Compare(b.Key()) }

func (s *queueHandlers) queues(w http.ResponseWriter, r *http.Request, args []string) {
	in := shownVhosts(r, args)
	if !s.checkPath(w, r, args) || s.writeQueuePage(w, r, in) || s.writeManyQueues(w, r, in) {
		return
	}
	list := filter(s.source.Queues(), func(q *apitypes.Queue) bool { return in(q.Vhost) })
	base.Sort(list, compareQueues)
	if view, ok := s.queueViewer(w, r, shownOf(r, list)); ok {
		s.addHeadTimestamps(w, r, list)
		writeList(w, r, list, queueName, view)
	}
}

// shownOf returns an upper bound on the number of queues that the response will contain.
func shownOf(r *http.Request, list []apitypes.Queue) int {
	query := r.URL.Query()
	size, err := positive(query.Get("page_size"), defaultPageSize)
	named, wrong := nameFilter(query.Get("name"), query.Get("use_regex") == "true")
	if !query.Has("page") || err != nil || wrong != nil {
		return len(list)
	}
	shown, shouldAbort := 0, abortCheck(r)
	for i := range list {
		if shouldAbort(i) {
			return size
		}
		if shown < size && named(list[i].Name) {
			shown++
		}
	}
	return shown
}

func (s *queueHandlers) queue(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkVhost(w, r, args[0]) {
		return
	}
	q, consumers, err := s.source.Queue(args[0], args[1])
	if err != nil {
		writeFailure(w, err)
		return
	}
	one := []apitypes.Queue{q}
	if r.Context().Value(askedKey{}) == nil { // Another broker asks only for the consumers.
		s.addHeadTimestamps(w, r, one)
	}
	v := s.queueView(&one[0], windowsOf(r))
	list, holders := views(consumers, consumerView), notNil(s.source.Holders(args[0], args[1]))
	if q.Consumers > len(list) || q.Unacked > 0 {
		for _, a := range s.peers.askOthers(w, r, pathOf(r)) {
			var there apitypes.Queue
			if a.decode(&there) && there.Details != nil {
				list = append(list, *there.Details...)
				if there.Holders != nil {
					holders = append(holders, *there.Holders...)
				}
			}
		}
	}
	v.Details, v.Holders = &list, &holders
	if found := shownTo(viewerOf(r), s.sampler.QueueAttention(q.Key())); len(found) > 0 {
		v.AttentionDetails = &found
	}
	if v.CountsUnknown {
		writeObject(w, r, withoutCounts(withSoleConsumer(v, list)))
		return
	}
	writeObject(w, r, withSoleConsumer(v, list))
}

// headsPath is the path at which a broker tells the others the timestamps of its queues' first messages.
const headsPath = "queue-heads"

// maxHeadsQuestion limits the names in a request for that path, in bytes.
const maxHeadsQuestion = 64 << 20

// addHeadTimestamps sets HeadTimestamp, unless the request's columns leave it out. It asks each queue's leader.
func (s *queueHandlers) addHeadTimestamps(w http.ResponseWriter, r *http.Request, queues []apitypes.Queue) {
	wanted := columnsOf(r)
	if _, isNamed := wanted["head_message_timestamp"]; wanted != nil && !isNamed {
		return
	}
	s.source.AddHeadTimestamps(queues)
	byLeader := make(map[string][]*apitypes.Queue)
	for i := range queues {
		if q := &queues[i]; q.Node != s.self() && q.HasHead() {
			byLeader[q.Node] = append(byLeader[q.Node], q)
		}
	}
	for leader, led := range base.InKeyOrder(byLeader) {
		var names []apitypes.QueueName
		for _, q := range led {
			names = append(names, q.Key())
		}
		for _, a := range s.peers.ask(w, r, inquiry{method: http.MethodPost, path: headsPath, to: []string{leader}, body: marshal(names)}) {
			var timestamps []*uint64
			if !a.decode(&timestamps) || len(timestamps) != len(led) {
				continue
			}
			for i, q := range led {
				q.HeadTimestamp = timestamps[i]
			}
		}
	}
}

// tellHeads answers a list of queues' names with a timestamp or null for each. Only brokers can ask, and they have
// checked that their user may see the queues.
func (s *queueHandlers) tellHeads(w http.ResponseWriter, r *http.Request, _ []string) {
	var names []apitypes.QueueName
	if !decodeUpTo(w, r, maxHeadsQuestion, &names) {
		return
	}
	queues := s.source.Describe(names)
	s.source.AddHeadTimestamps(queues)
	byName := make(map[apitypes.QueueName]*uint64)
	for i := range queues {
		byName[queues[i].Key()] = queues[i].HeadTimestamp
	}
	timestamps := make([]*uint64, len(names))
	for i, name := range names {
		timestamps[i] = byName[name]
	}
	writeJSON(w, timestamps)
}

// detailedQueue has the fields that only a queue's consumers can tell. Lists of queues lack them, because
// they don't ask each broker for its consumers.
type detailedQueue struct {
	apitypes.Queue
	SingleActive *string `json:"single_active_consumer_tag"`
	Only         *string `json:"exclusive_consumer_tag"`
}

func withSoleConsumer(q apitypes.Queue, consumers []apitypes.Consumer) detailedQueue {
	v := detailedQueue{Queue: q}
	for _, c := range consumers {
		switch {
		case c.Exclusive:
			v.Only = &c.Tag
		case c.Status == "single_active" && q.QueueStream == nil: // A stream has one for each name of readers.
			v.SingleActive = &c.Tag
		}
	}
	return v
}

// queueMembers lists the brokers that have a replica of a queue, in RabbitMQ's format.
func (s *queueHandlers) queueMembers(w http.ResponseWriter, r *http.Request, args []string) {
	if !s.checkVhost(w, r, args[0]) {
		return
	}
	q, _, err := s.source.Queue(args[0], args[1])
	if !checkFound(w, err == nil) {
		return
	}
	if q.Node != s.self() && slices.Contains(q.Online, q.Node) && s.peers.forwardedTo(w, r, q.Node) {
		return // Only the leader knows which replicas can vote.
	}
	members, learners := []object{}, s.learnersOf(q.Group)
	for _, name := range q.Members {
		state, membership := "follower", "voter"
		switch {
		case !slices.Contains(q.Online, name):
			state, membership = "noproc", ""
		case name == q.Node:
			state = "leader"
		case learners[name]:
			membership = "promotable"
		}
		members = append(members, object{"Node Name": name, "Raft State": state, "Membership": membership})
	}
	writeJSON(w, members)
}

// learnersOf returns the brokers whose new replicas can't vote yet, if this broker leads the group.
func (s *queueHandlers) learnersOf(group uint32) map[string]bool {
	learners := make(map[string]bool)
	for _, g := range filter(s.groups(), func(g *apitypes.ClusterGroup) bool { return g.ID == group }) {
		for _, m := range g.Mirrors {
			learners[m.Name] = m.Learner
		}
	}
	return learners
}

func (s *queueHandlers) queueBindings(w http.ResponseWriter, r *http.Request, args []string) {
	if s.declareAPI.queueExists(w, r, args) {
		writeBindings(w, r, s.source.BindingsTo(args[0], args[1], false))
	}
}
