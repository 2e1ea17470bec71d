package amqp

import "slices"

// Libraries such as amqp091-go keep a message's properties in plain fields. So they can neither see nor send a
// property that is present but empty or 0, and they have no field for cluster_id. This file calls those properties
// hidden. Their presence matters: a quorum queue ranks the priority 0 below a message without a priority.

// hideable has the flags of the properties that can be hidden. No broker takes an empty expiration or user_id, and
// those libraries do see the timestamp 0.
const hideable = allFlags &^ (FlagExpiration | FlagUserID | FlagTimestamp)

// hidden returns the hidden properties of p.
func (p RawProperties) hidden() (v PropertiesView) {
	v.Load(p)
	v.Present &= hideable
	for flag := uint16(FlagContentType); flag > FlagClusterID; flag >>= 1 {
		value, _ := v.Get(flag)
		isZero := len(value) == 0
		if flag == FlagDeliveryMode || flag == FlagPriority {
			isZero = slices.Equal(value, []byte{0})
		}
		if !isZero {
			v.Present &^= flag
		}
	}
	return v
}

// Hidden returns the hidden properties of p, or nil if it has none.
func (p RawProperties) Hidden() RawProperties {
	v := p.hidden()
	if v.Present == 0 {
		return nil
	}
	return v.Append(nil)
}

// AppendWithHidden appends p to dst, with those hidden properties of "from" that p lacks. It ignores the others, so
// "from" may come from a client. REQUIRES: p is valid.
func (p RawProperties) AppendWithHidden(dst []byte, from RawProperties) []byte {
	var all PropertiesView
	all.Load(p)
	if from.Valid() {
		hidden := from.hidden()
		for flag := uint16(FlagContentType); flag >= FlagClusterID; flag >>= 1 {
			if value, isHidden := hidden.Get(flag); isHidden && all.Present&flag == 0 {
				all.Set(flag, value)
			}
		}
	}
	return all.Append(dst)
}
