package topology

import "bytes"

// This file helps a restore or an import to compare its objects with the existing ones.

// Key identifies an object among the objects of its type.
type Key struct {
	vhost, owner, name string
	operator           bool
}

// Keyed is an object with a Key. A put op replaces any existing object that has the same key.
type Keyed interface{ Key() Key }

func (p Policy) Key() Key          { return Key{vhost: p.Vhost, name: p.Name, operator: p.Operator} }
func (p Parameter) Key() Key       { return Key{vhost: p.Vhost, owner: p.Component, name: p.Name} }
func (p Permission) Key() Key      { return Key{vhost: p.Vhost, owner: p.User} }
func (p TopicPermission) Key() Key { return Key{vhost: p.Vhost, owner: p.User, name: p.Exchange} }

// ByKey indexes objects by their keys.
func ByKey[T Keyed](list []T) map[Key]T {
	index := make(map[Key]T, len(list))
	for _, one := range list {
		index[one.Key()] = one
	}
	return index
}

// SameHash reports whether two users have the same password hash.
func (u *User) SameHash(other *User) bool {
	return u.Hashing == other.Hashing && bytes.Equal(u.PasswordHash, other.PasswordHash)
}

// QueueCountsWith returns how many queues each vhost would have with the added queues, as its
// queue limit counts them. It omits vhosts that get no such queue.
func (s *State) QueueCountsWith(added []*Queue) map[string]int {
	counts := make(map[string]int)
	for _, q := range added {
		if !s.isLimited(q) {
			continue
		}
		if h := s.vhosts[q.Vhost]; h != nil && counts[q.Vhost] == 0 {
			counts[q.Vhost] = s.limitedQueues(h)
		}
		counts[q.Vhost]++
	}
	return counts
}
