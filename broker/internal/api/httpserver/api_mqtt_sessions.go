package httpserver

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttserver"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// maxOrigins bounds each list in apitypes.MQTTOrigins.
const maxOrigins = 5

// listedSession is a session in a response.
type listedSession struct {
	vhost string
	*mqttstate.Session
	// mqttHandlers.countBacklogs sets these fields.
	connected  *apitypes.MQTTConnected // nil without a connection
	messages   uint64
	incomplete bool
}

func (v *listedSession) view(now time.Time) apitypes.MQTTSession {
	view := apitypes.MQTTSession{
		Vhost: v.vhost, ClientID: v.Client, User: v.User, Address: v.Address, HasWill: len(v.Will) > 0,
		Subscriptions: v.CountSubscriptions(), Messages: v.messages, Incomplete: v.incomplete, LeftBecause: v.Departure,
	}
	if v.connected != nil {
		view.Subscriptions = v.connected.Subscriptions
	}
	if v.Left == 0 {
		view.Node = apitypes.OrNull(v.Broker)
	} else {
		view.AwaySeconds = new(max(0, now.UnixMilli()-v.Left) / 1000) // Another broker's time may be a little ahead.
	}
	if v.Expiry != math.MaxUint32 {
		view.ExpirySeconds = new(v.Expiry)
	}
	return view
}

func byClient(a, b *listedSession) int {
	return cmp.Or(strings.Compare(a.vhost, b.vhost), strings.Compare(a.Client, b.Client))
}

// sessionOrder returns the comparison for a value of ?sort, or nil. The sort of other lists would encode each session.
func sessionOrder(field string) func(a, b *listedSession) int {
	switch field {
	case "", "client_id":
		return byClient
	case "messages":
		return func(a, b *listedSession) int { return cmp.Compare(a.messages, b.messages) }
	case "away_seconds":
		return func(a, b *listedSession) int {
			return cmp.Compare(cmp.Or(b.Left, math.MaxInt64), cmp.Or(a.Left, math.MaxInt64))
		}
	}
	return nil
}

// sessionFilter returns the test that a request's parameters describe.
func sessionFilter(q url.Values, now time.Time) (func(*mqttstate.Session) bool, error) {
	hasName, err := nameFilter(q.Get("name"), q.Get("use_regex") == "true")
	if err != nil {
		return nil, apitypes.Invalid("name is not a regular expression: %v", err)
	}
	onlyAway := q.Has("away_seconds")
	seconds, err := strconv.ParseUint(q.Get("away_seconds"), 10, 32)
	if onlyAway && err != nil {
		return nil, apitypes.Invalid("away_seconds: want the number of seconds for which a session's client must have been away")
	}
	latest := now.UnixMilli() - 1000*int64(seconds)
	client, user, address, stem := q["client_id"], q["user"], q["address"], q["stem"]
	fits := func(wanted []string, value string) bool { return wanted == nil || slices.Contains(wanted, value) }
	return func(s *mqttstate.Session) bool {
		switch {
		case onlyAway && !s.IsAwaySince(latest):
			return false
		case stem != nil && !fits(stem, mqttstate.Stem(s.Client)):
			return false
		}
		return fits(client, s.Client) && fits(user, s.User) && fits(address, s.Address) && hasName(s.Client)
	}, nil
}

// selectSessions returns the sessions that a request selects, in no order, and the number of all in its vhosts.
// On failure it writes the error response.
func (s *mqttHandlers) selectSessions(w http.ResponseWriter, r *http.Request, args []string) (list []*listedSession, all int, ok bool) {
	isWanted, err := sessionFilter(r.URL.Query(), s.clock.Now())
	if err != nil {
		writeFailure(w, err)
		return nil, 0, false
	}
	isShown, shouldAbort := shownVhosts(r, args), abortCheck(r)
	for _, vhost := range read(s.topology, (*topology.State).Vhosts) {
		if !isShown(vhost.Name) {
			continue
		}
		sessions := read(s.topology, func(state *topology.State) []*mqttstate.Session {
			d := state.MQTT().Of(vhost.Name)
			return slices.AppendSeq(make([]*mqttstate.Session, 0, d.Usage().Sessions), d.Sessions())
		})
		for _, session := range sessions {
			if shouldAbort(all) {
				tooSlow(w)
				return nil, 0, false
			}
			all++
			if isWanted(session) {
				list = append(list, &listedSession{vhost: vhost.Name, Session: session})
			}
		}
	}
	return list, all, true
}

func (s *mqttHandlers) mqttSessions(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	field, isPaged := r.URL.Query().Get("sort"), r.URL.Query().Has("page")
	compare := sessionOrder(field)
	if compare == nil {
		badRequest(w, "sort: want client_id, messages or away_seconds")
		return
	}
	order, ok := orderOf(w, r)
	if !ok {
		return
	}
	wanted, ok := pageOf(w, r)
	if !ok {
		return
	}
	list, all, ok := s.selectSessions(w, r, args)
	first, last := 0, len(list)
	if ok && isPaged {
		first, last, ok = wanted.cut(w, len(list))
	}
	if !ok {
		return
	}
	if field == "messages" {
		s.countBacklogs(w, r, mqtt, list, false)
	}
	sortRange(list, first, last, func(a, b *listedSession) int {
		if order.reverse {
			a, b = b, a
		}
		return cmp.Or(compare(a, b), byClient(a, b))
	})
	if field != "messages" {
		s.countBacklogs(w, r, mqtt, list[first:last], false)
	}
	items := narrowedViews(r, list[first:last], func(v **listedSession) apitypes.MQTTSession { return (*v).view(s.clock.Now()) })
	if isPaged {
		wanted.write(w, items, last-first, len(list), all)
	} else {
		writeJSON(w, items)
	}
}

func (s *mqttHandlers) mqttOrigins(w http.ResponseWriter, r *http.Request, args []string, _ MQTTSessions) {
	if list, _, ok := s.selectSessions(w, r, args); ok {
		writeJSON(w, apitypes.MQTTOrigins{
			Users:     largestOrigins(list, func(v *listedSession) string { return v.User }),
			Addresses: largestOrigins(list, func(v *listedSession) string { return v.Address }),
			Stems:     largestOrigins(list, func(v *listedSession) string { return mqttstate.Stem(v.Client) }),
		})
	}
}

// largestOrigins groups sessions by a name, and returns the largest groups.
func largestOrigins(list []*listedSession, nameOf func(*listedSession) string) []apitypes.MQTTOrigin {
	byName := map[string]*apitypes.MQTTOrigin{}
	for _, v := range list {
		name := nameOf(v)
		origin := byName[name]
		if origin == nil {
			origin = &apitypes.MQTTOrigin{Name: name}
			byName[name] = origin
		}
		origin.Sessions++
		if v.Left != 0 {
			origin.Away++
		}
	}
	origins := slices.Collect(maps.Values(byName))
	shown := min(len(origins), maxOrigins)
	sortRange(origins, 0, shown, func(a, b *apitypes.MQTTOrigin) int {
		return cmp.Or(cmp.Compare(b.Sessions, a.Sessions), strings.Compare(a.Name, b.Name))
	})
	return views(origins[:shown], func(o **apitypes.MQTTOrigin) apitypes.MQTTOrigin { return **o })
}

func (s *mqttHandlers) findSession(vhost, client string) *mqttstate.Session {
	return read(s.topology, func(state *topology.State) *mqttstate.Session { return state.MQTT().Of(vhost).Session(client) })
}

func (s *mqttHandlers) mqttSession(w http.ResponseWriter, r *http.Request, args []string, mqtt MQTTSessions) {
	v := &listedSession{vhost: args[0], Session: s.findSession(args[0], args[1])}
	if !checkFound(w, v.Session != nil) {
		return
	}
	s.countBacklogs(w, r, mqtt, []*listedSession{v}, true)
	d := apitypes.MQTTSessionDetails{MQTTSession: v.view(s.clock.Now()), WillDelaySeconds: v.WillDelay, Filters: []apitypes.MQTTFilter{}}
	d.Queues, _ = s.queueLengths(v.vhost, append(s.ownQueues(v.vhost, v.Session), v.SharedQueues()...))
	if v.connected != nil {
		d.Connection = v.connected.Connection
		d.Filters = append(d.Filters, v.connected.Filters...)
	} else {
		for filter, qos := range v.Filters() {
			d.Filters = append(d.Filters, apitypes.MQTTFilter{Filter: filter, QoS: qos})
		}
	}
	rights := s.topicRights(r, mqtt, v.vhost, users.Read, "#")
	d.Filters = filter(d.Filters, func(f *apitypes.MQTTFilter) bool { return rights.allowsTopic(unshared(f.Filter)) })
	base.Sort(d.Filters, func(a, b apitypes.MQTTFilter) int { return strings.Compare(a.Filter, b.Filter) })
	if will := mqttserver.DescribeWill(v.Session); will != nil && rights.allowsTopic(will.Topic) {
		d.Will = will
	}
	if rights.err != nil && !errors.Is(rights.err, apitypes.ErrForbidden) {
		writeFailure(w, rights.err)
		return
	}
	writeObject(w, r, d)
}

// unshared returns a filter without the prefix and the group of a shared subscription.
func unshared(filter string) string {
	if rest, isShared := strings.CutPrefix(filter, mqttstate.SharePrefix); isShared {
		_, filter, _ = strings.Cut(rest, "/")
	}
	return filter
}
