package mqtt

// Connect is a CONNECT packet (3.1).
type Connect struct {
	Version              Version // 0 if the packet does not say that it is MQTT
	IsBridge             bool    // the highest bit of the version is set, as by a bridge of mosquitto
	CleanStart           bool
	KeepAlive            uint16 // in seconds
	ClientID             string
	User, Password       string
	HasUser, HasPassword bool
	Properties           Properties
	Will                 *Publish // nil for none
}

// Connect decodes the packet. The version is set even with an error, so that the client can be answered.
func (p Packet) Connect() (c Connect, err error) {
	d := decoder{rest: p.Body}
	const bridgeBit = 0x80
	name, level := string(d.bytes()), Version(d.number(1))
	c.IsBridge = level&bridgeBit != 0
	level &^= bridgeBit
	switch {
	case p.Kind != KindConnect || (name != "MQTT" && name != "MQIsdp"):
		return c, Errorf(ProtocolError, "the first packet is no CONNECT of MQTT")
	case level < V31 || level > V5 || (level == V31) != (name == "MQIsdp"):
		c.Version = V311
		return c, Errorf(UnsupportedVersion, "CONNECT: the protocol %s has no level %d", name, level)
	}
	flags := d.number(1)
	c.Version, c.KeepAlive, c.Properties = level, uint16(d.number(2)), d.properties(level, ofConnect)
	c.CleanStart, c.HasPassword, c.HasUser = flags&2 != 0, flags&0x40 != 0, flags&0x80 != 0
	c.ClientID = string(d.text())
	if flags&1 != 0 || flags&0x18 == 0x18 || (flags&4 == 0 && flags&0x38 != 0 && level > V31) {
		d.fail(Malformed, "its flags %08b are reserved, or contradict each other", flags)
	}
	if flags&4 != 0 {
		c.Will = &Publish{QoS: byte(flags >> 3 & 3), Retain: flags&0x20 != 0, Properties: d.properties(level, ofWill)}
		c.Will.Topic, c.Will.Payload = d.text(), d.bytes()
		d.checkTopic(c.Will.Topic)
	}
	if c.HasUser {
		c.User = string(d.text())
	}
	if c.HasPassword {
		c.Password = string(d.bytes())
	}
	return c, d.end("CONNECT")
}

func (d *decoder) checkTopic(topic []byte) {
	if !IsTopic(topic) {
		d.fail(BadTopic, "the topic %.100q is empty, has a wildcard, or is not UTF-8", topic)
	}
}

// Publish is a PUBLISH packet (3.3), or a will.
type Publish struct {
	Topic       []byte // may be empty beside a topic alias
	QoS         byte
	Retain, Dup bool
	ID          uint16 // 0 for QoS 0
	Properties  Properties
	Payload     []byte
	Following   int // the payload has so many more bytes, which the caller of Append sends itself
}

// Publish decodes the packet.
func (p Packet) Publish(v Version) (m Publish, err error) {
	d := decoder{rest: p.Body}
	m = Publish{Topic: d.bytes(), QoS: p.Flags >> 1 & 3, Retain: p.Flags&1 != 0, Dup: p.Flags&8 != 0}
	if m.QoS == 3 {
		d.fail(Malformed, "there is no QoS 3")
	} else if m.QoS > 0 {
		m.ID = d.id()
	}
	m.Properties = d.properties(v, ofPublish)
	if _, hasAlias := m.Properties.Get(TopicAlias); len(m.Topic) > 0 || !hasAlias {
		d.checkTopic(m.Topic)
	}
	m.Payload = d.take(len(d.rest))
	return m, d.end("PUBLISH")
}

// Ack decodes a PUBACK, PUBREC, PUBREL or PUBCOMP.
func (p Packet) Ack(v Version) (id uint16, r Reason, err error) {
	d := decoder{rest: p.Body}
	id = d.id()
	r, _ = d.reason(v, ofAck)
	return id, r, d.end("acknowledgement")
}

// Disconnect decodes the packet.
func (p Packet) Disconnect(v Version) (Reason, Properties, error) {
	d := decoder{rest: p.Body}
	r, properties := d.reason(v, ofClose)
	return r, properties, d.end("DISCONNECT")
}

// reason reads the two optional fields that end some packets of version 5.
func (d *decoder) reason(v Version, allowed uint64) (r Reason, p Properties) {
	if v == V5 && len(d.rest) > 0 {
		r = Reason(d.number(1))
	}
	if len(d.rest) > 0 {
		p = d.properties(v, allowed)
	}
	return r, p
}

// Options are a subscription's options (3.8.3.1).
type Options byte

// QoS returns the highest QoS at which the subscriber wants messages.
func (o Options) QoS() byte { return byte(o & 3) }

// WithQoS returns the options with another QoS.
func (o Options) WithQoS(qos byte) Options { return o&^3 | Options(qos) }

// NoLocal reports whether the subscriber refuses its own messages.
func (o Options) NoLocal() bool { return o&4 != 0 }

// KeepsRetain reports whether a live message keeps its flag RETAIN.
func (o Options) KeepsRetain() bool { return o&8 != 0 }

// WantsRetained reports whether the subscription begins with the retained messages.
func (o Options) WantsRetained(isNew bool) bool { return o>>4 == 0 || (o>>4 == 1 && isNew) }

// Subscription is one filter of a SUBSCRIBE or an UNSUBSCRIBE.
type Subscription struct {
	Filter  string
	Options Options
	ID      uint32 // the subscription identifier; 0 for none
}

// Subscriptions decodes a SUBSCRIBE or an UNSUBSCRIBE. It does not check the wildcards of the filters.
func (p Packet) Subscriptions(v Version) (id uint16, list []Subscription, err error) {
	d := decoder{rest: p.Body}
	id = d.id()
	identifier := d.properties(v, ofSubscribe).Number(SubscriptionID, 0)
	for len(list) == 0 || len(d.rest) > 0 {
		s := Subscription{Filter: string(d.text()), ID: identifier}
		if p.Kind == KindSubscribe {
			s.Options = Options(d.number(1))
		}
		if s.Options.QoS() == 3 || s.Options>>4 > 2 || (v < V5 && s.Options > 2) {
			d.fail(Malformed, "the filter %.100q has the reserved options %08b", s.Filter, s.Options)
		}
		if list = append(list, s); len(list) > MaxFilters {
			d.fail(QuotaExceeded, "it has more than %d filters", MaxFilters)
		}
	}
	return id, list, d.end("SUBSCRIBE or UNSUBSCRIBE")
}

// MaxFilters bounds the filters in one packet.
const MaxFilters = 10_000
