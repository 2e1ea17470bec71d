package backupfile

import (
	"errors"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// MQTTState holds a vhost's MQTT sessions and retained messages.
type MQTTState struct {
	Sessions []*mqttstate.Session // a backup keeps only their client ids, expiries and subscriptions
	Retained []*mqttstate.Retained
}

// MQTTState writes the MQTT sessions and retained messages, by vhost. Call it before Messages. Each record has the
// vhost and a flag: false for a session, and true for a retained message. A session is encoded as the
// mqttstate.Change that creates it, whose Parts select the encoded fields. HolderPart describes the session's
// connection, and is needed here only because it includes the expiry.
func (w *Writer) MQTTState(byVhost map[string]MQTTState) error {
	pieces := &pieceWriter{sections: &w.sections, kind: kindMQTT} // It collects whole records into sections.
	var record []byte
	for _, vhost := range slices.Sorted(maps.Keys(byVhost)) {
		for _, s := range byVhost[vhost].Sessions {
			c := mqttstate.Change{Parts: mqttstate.HolderPart | mqttstate.SubscriptionsPart}
			c.Client, c.Expiry, c.Subscriptions = s.Client, s.Expiry, s.Subscriptions
			record = c.Append(varint.AppendFlags(varint.AppendBytes(record[:0], vhost), false))
			_, _ = pieces.Write(record) // The writer keeps its first error, which is returned below.
		}
		for _, m := range byVhost[vhost].Retained {
			record = m.Append(varint.AppendFlags(varint.AppendBytes(record[:0], vhost), true))
			_, _ = pieces.Write(record)
		}
	}
	if len(pieces.piece) == 0 {
		return w.sections.err
	}
	return pieces.flush()
}

// takeMQTTState adds the records of one section to r.MQTTState.
func (r *Reader) takeMQTTState(payload []byte) error {
	in := varint.NewReader(payload)
	for in.Len() > 0 && !in.Failed() {
		vhost, isRetained := in.Text(), false
		d := r.MQTTState[vhost]
		in.Flags(&isRetained)
		if isRetained {
			d.Retained = append(d.Retained, mqttstate.ParseRetained(&in))
		} else {
			d.Sessions = append(d.Sessions, new(mqttstate.ParseChange(&in).Session))
		}
		r.MQTTState[vhost] = d
	}
	if err := in.Err(errors.New("a malformed section of MQTT")); err != nil {
		return r.sections.damaged(r.sections.at, "preceded by "+err.Error())
	}
	return nil
}
