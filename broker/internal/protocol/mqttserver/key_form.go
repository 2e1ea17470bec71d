package mqttserver

import (
	"bytes"
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// A key form, or form for short, says how a topic becomes a routing key, for example whether a dot separates levels.
// Publishers and subscribers with different forms would miss each other, so the whole cluster has one: see
// topology.TopicKeys. A broker whose settings ask for a form commits that form to the topology, once after its start.
// All connections end when the form changes.

// drainTime is how long a client is assumed to need, after it has reconnected, to read the messages that its
// session's queues got before a change of the form.
const drainTime = 24 * time.Hour

var errFormChanged = mqtt.Errorf(mqtt.Unavailable, "mqtt.dots_separate_levels or mqtt.sparkplug has changed: connect again")

func (s *Server) topicKeys() (k topology.TopicKeys) {
	s.Store.View(func(t *topology.State) { k = t.MQTT().TopicKeys() })
	return k
}

func (s *Server) retainedForm() (form mqttstate.KeyForm) {
	s.Store.View(func(t *topology.State) { form = t.MQTT().RetainedForm() })
	return form
}

// wantedForm applies this broker's settings to a form. A setting that is absent leaves its flag as it is.
func (s *Server) wantedForm(form mqttstate.KeyForm) mqttstate.KeyForm {
	set := func(flag mqttstate.KeyForm, on bool) {
		form &^= flag
		if on {
			form |= flag
		}
	}
	if s.DotsSeparate != nil {
		set(mqttstate.LiteralDots, !*s.DotsSeparate)
	}
	if s.Sparkplug != nil {
		set(mqttstate.Sparkplug, *s.Sparkplug)
	}
	return form
}

// retrySetForm calls setForm again and again until it succeeds, which needs a majority of the brokers.
func (s *Server) retrySetForm(ctx context.Context) {
	for !s.isFormSet.Load() && base.Sleep(ctx, watchTime) == nil {
		_ = s.setForm(ctx) // The next round tries again.
	}
}

// setForm gives the cluster the form of this broker's settings, unless it has done so already.
func (s *Server) setForm(ctx context.Context) error {
	if s.isFormSet.Load() {
		return nil
	}
	// An empty commit brings this broker's topology up to date, so that it has the latest form.
	if err := s.Sessions.Record(ctx, nil); err != nil {
		return err
	}
	s.settingForm.Lock()
	defer s.settingForm.Unlock()
	old := s.topicKeys()
	form := s.wantedForm(old.Form)
	// The form also affects how the topic permissions of MQTT's exchange are checked, so the topology stores that
	// exchange's name with the form. A new name must therefore be committed too, except with the default form 0, under
	// which the exchange is checked like any other.
	differs := form != old.Form || (form != 0 && old.Exchange != s.Exchange)
	if differs && !s.isFormSet.Load() { // Another call may have set the form while this one waited.
		if err := s.changeForm(ctx, form); err != nil {
			return err
		}
	}
	s.isFormSet.Store(true)
	return nil
}

// changeForm commits a form. The topology refuses it if a key would get too long, or if two retained topics, such as
// a.b and a/b, would get the same key. changeForm then logs that and returns nil, so that the broker serves its
// clients with the old form.
func (s *Server) changeForm(ctx context.Context, form mqttstate.KeyForm) error {
	ctx, cancel := s.CallContext(ctx)
	defer cancel()
	keys := topology.TopicKeys{Form: form, Exchange: s.Exchange, Changed: s.Clock.Now().UnixMilli()}
	results, err := s.Store.Change(ctx, topology.AppendSetTopicKeys(nil, keys))
	if err != nil || len(results) == 0 {
		return mqtt.Errorf(mqtt.Unavailable, "the cluster has not stored this broker's settings for topics yet")
	}
	log := s.Transport.Log.With("mqtt.dots_separate_levels", form&mqttstate.LiteralDots == 0, "mqtt.sparkplug", form&mqttstate.Sparkplug != 0)
	if results[0].Code != topology.OK {
		log.Error("the settings for MQTT topics are not applied, because a topic would have no routing key of its own: "+
			"delete its retained message or subscription, and restart this broker", "topic", results[0].Name)
		return nil
	}
	log.Warn("this broker has changed the routing keys of MQTT topics for the whole cluster")
	return nil
}

// checkForm returns an error if the cluster no longer has the connection's form. Safe from any goroutine.
func (c *connection) checkForm() *mqtt.Error {
	if c.server.topicKeys().Form != c.form {
		return errFormChanged
	}
	return nil
}

// mayQueueOtherForms reports whether a session's queue can still have messages from before a change of the form. A
// client may stay away for MaxExpiry, and then needs drainTime. k.Changed is 0 if the form has never changed.
func (s *Server) mayQueueOtherForms(k topology.TopicKeys) bool {
	return k.Changed != 0 && s.Clock.Now().Sub(time.UnixMilli(k.Changed)) < time.Duration(s.MaxExpiry)*time.Second+drainTime
}

// keyInCurrentForm returns a delivery's routing key in the connection's form. A message that was queued before a
// change of the form has an outdated key, so this method computes a new one from the topic in the message's envelope.
//
// An AMQP client can forge an envelope, and name a topic to which it may not publish. So the topic is trusted only if
// one of the possible forms turns it into the delivery's key. Otherwise the key stays.
func (c *connection) keyInCurrentForm(d *messaging.Delivery) []byte {
	headers, _ := d.Properties.Headers()
	envelope, found := headers.Lookup(envelopeHeader)
	if !found {
		return d.RoutingKey
	}
	m := parseMessage(envelope.Bytes)
	for form := range mqttstate.KeyForms {
		if m != nil && bytes.Equal(form.AppendKey(nil, m.topic), d.RoutingKey) {
			return c.form.AppendKey(nil, m.topic)
		}
	}
	return d.RoutingKey
}

// hasDot reports whether a topic's key depends on the form.
func hasDot(topic []byte) bool { return bytes.IndexByte(topic, '.') >= 0 }
