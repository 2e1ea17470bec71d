package topology

import (
	"encoding/binary"
	"iter"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/devices"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// DevicesLevel is the format level from which the topology's log also carries the state of package devices.
const DevicesLevel = 4

// WillUserLevel is the format level from which an MQTT will names its user.
const WillUserLevel = 5

// DeviceControlLevel is the format level of devices.LoginPart and of AppendDeleteRetained.
const DeviceControlLevel = 5

// Devices returns a vhost's MQTT sessions and retained messages. The caller must not change them.
func (s *State) Devices(vhost string) *devices.State {
	if h := s.vhosts[vhost]; h != nil {
		return &h.devices
	}
	return new(devices.State)
}

// AllDevices returns the result of Devices for each vhost, in no order.
func (s *State) AllDevices() iter.Seq2[string, *devices.State] {
	return func(yield func(string, *devices.State) bool) {
		for name, h := range s.vhosts {
			if !yield(name, &h.devices) {
				return
			}
		}
	}
}

// DevicesUsage sums the usage of all vhosts. O(vhosts).
func (s *State) DevicesUsage() (sum devices.Usage) {
	for _, d := range s.AllDevices() {
		sum.Add(d.Usage())
	}
	return sum
}

// changeDevices is an op of package devices. It changes nothing else, so carryOut skips its bookkeeping.
type changeDevices struct {
	vhost  string
	change func(*devices.State, *Effects) (applied bool)
	// These are the op's arguments, for checkLimits. At most one is set.
	session  *devices.Change
	retained *devices.Retained
}

func (o changeDevices) apply(s *State, fx *Effects) OpResult {
	h := s.vhosts[o.vhost]
	if h == nil {
		return OpResult{Code: NoVhost, Name: o.vhost}
	}
	if !o.change(&h.devices, fx) {
		return OpResult{Code: InUse}
	}
	fx.DevicesChanged = true
	return OpResult{}
}

func parseDevicesOp(code opCode, r *varint.Reader) op {
	o := changeDevices{vhost: r.Text()}
	switch code {
	case opChangeSession:
		c := devices.ParseChange(r)
		o.session = &c
		o.change = func(d *devices.State, fx *Effects) bool {
			applied := d.Apply(&c)
			if now := d.Session(c.Client); applied && c.IfHolder != 0 && (now == nil || now.ID != c.IfHolder) {
				fx.FormerHolders = append(fx.FormerHolders, c.IfHolder)
			}
			return applied
		}
	case opRetain:
		m := devices.ParseRetained(r)
		o.retained = m
		o.change = func(d *devices.State, _ *Effects) bool { d.Retain(m); return true }
	case opDeleteRetained:
		key, version := r.Text(), r.Uvarint()
		o.change = func(d *devices.State, _ *Effects) bool {
			if m := d.RetainedAt(key); m == nil || m.Version() != version {
				return false
			}
			d.Retain(&devices.Retained{Key: key})
			return true
		}
	default:
		now := int64(r.Uvarint())
		o.change = func(d *devices.State, _ *Effects) bool {
			d.Expire(now)
			return true
		}
	}
	return o
}

// AppendChangeSession changes an MQTT session. The result is InUse if the session has another holder.
func AppendChangeSession(dst []byte, vhost string, c *devices.Change) []byte {
	return c.Append(varint.AppendBytes(append(dst, byte(opChangeSession)), vhost))
}

// AppendRetain replaces or deletes a retained message.
func AppendRetain(dst []byte, vhost string, m *devices.Retained) []byte {
	return m.Append(varint.AppendBytes(append(dst, byte(opRetain)), vhost))
}

// AppendDeleteRetained deletes a retained message. The result is InUse unless the key has a message of that version.
// REQUIRES: the format level is at least DeviceControlLevel.
func AppendDeleteRetained(dst []byte, vhost, key string, version uint64) []byte {
	return binary.AppendUvarint(appendTexts(append(dst, byte(opDeleteRetained)), vhost, key), version)
}

// AppendExpireRetained deletes the retained messages that have expired by the given time, in Unix milliseconds.
func AppendExpireRetained(dst []byte, vhost string, now int64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(append(dst, byte(opExpireRetained)), vhost), uint64(now))
}

// devicesSnapshot holds a vhost's sessions and retained messages, which are immutable, for a checkpoint.
type devicesSnapshot struct {
	vhost    string
	sessions []*devices.Session
	retained iter.Seq[*devices.Retained]
}

func (h *vhost) snapshotDevices() devicesSnapshot {
	return devicesSnapshot{h.Name, slices.Collect(h.devices.Sessions()), h.devices.Retained("#")}
}

func (d *devicesSnapshot) checkpoint(w *checkpointWriter) {
	byClient := func(a, b *devices.Session) int { return strings.Compare(a.Client, b.Client) }
	for _, s := range slices.SortedFunc(slices.Values(d.sessions), byClient) {
		c := devices.Change{Parts: devices.AllParts, Session: *s}
		if s.Login == (devices.Login{}) { // Release 0.4.0 can't read that part.
			c.Parts &^= devices.LoginPart
		}
		w.record(AppendChangeSession(w.op, d.vhost, &c))
	}
	for m := range d.retained {
		w.record(AppendRetain(w.op, d.vhost, m))
	}
}
