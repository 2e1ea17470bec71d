package httpserver

import (
	"errors"
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// maxTopicQuestions bounds the topics about which one request asks LDAP or an HTTP service.
const maxTopicQuestions = 1000

// topicRights says which topics of MQTT's exchange a viewer may read, or write. It serves one request.
type topicRights struct {
	form mqttstate.KeyForm
	user string
	rule func(key string) bool
	// err is set if the viewer lacks the right on the exchange, or once a backend has not answered. From then
	// on, no topic is allowed.
	err error
}

func (t *topicRights) allows(key string) bool { return t.err == nil && t.rule(key) }

func (t *topicRights) allowsTopic(topic string) bool {
	return t.allows(t.form.Key(topic)) && !t.form.Misleads(topic, t.allows, t.user) && t.err == nil
}

func anyKey(string) bool { return true }

// topicRights returns the viewer's rights on the topics that a filter matches.
func (s *mqttHandlers) topicRights(r *http.Request, mqtt MQTTSessions, vhost string, action users.Action, filter string) *topicRights {
	t := &topicRights{form: read(s.topology, topicKeys).Form, rule: anyKey}
	id := viewerOf(r).id
	if id == nil {
		return t
	}
	t.user = id.Name
	q := login.Question{Vhost: vhost, Action: action, Kind: topology.ExchangeKind, Name: mqtt.MQTTExchange()}
	t.err = id.Check(r.Context(), q)
	if !id.HasOwnRights() {
		s.topology.View(func(state *topology.State) { t.rule = state.TopicRule(id.Name, action, vhost, q.Name) })
		return t
	}
	q.Topic = true
	isRemote, asked := id.Waits(q), 0
	t.rule = func(key string) bool {
		asked++
		if isRemote && asked > maxTopicQuestions {
			t.err = apitypes.Refused("the login's backend would have to check more than %d topics: use a narrower filter", maxTopicQuestions)
			return false
		}
		q.Key = key
		err := id.Check(r.Context(), q)
		if !errors.Is(err, apitypes.ErrForbidden) {
			t.err = err
		}
		return err == nil
	}
	// A user who may subscribe to the filter gets all its topics anyway. That spares the backend the other questions.
	if isRemote && action == users.Read && t.allowsTopic(filter) {
		t.rule = anyKey
	}
	return t
}
