package memberlist

// ZoneOf returns the named broker's zone, or "" if it has none or is no member. m may be nil.
func (m *Members) ZoneOf(name string) string {
	if b := m.Named(name); b != nil {
		return b.Zone
	}
	return ""
}
