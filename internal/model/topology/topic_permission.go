package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

type putTopicPermission struct {
	permission users.TopicPermission
	// If remove is set, the op deletes the permission. If the field "all" is set too, the op deletes
	// every topic permission of the user in the vhost.
	remove, all bool
}

func (o putTopicPermission) apply(s *State, fx *Effects) OpResult {
	p := o.permission
	switch {
	case s.users.Named(p.User) == nil:
		return OpResult{Code: NoUser, Name: p.User}
	case s.vhosts[p.Vhost] == nil:
		return OpResult{Code: NoVhost, Name: p.Vhost}
	}
	if o.remove {
		if !s.users.DeleteTopicPermission(p.User, p.Vhost, p.Exchange, o.all) {
			return OpResult{Code: Missing, Name: p.User}
		}
		s.noteRights(p.User, fx)
		return OpResult{}
	}
	if err := s.users.PutTopicPermission(p); err != nil {
		return OpResult{Code: Invalid, Name: p.User}
	}
	s.noteRights(p.User, fx)
	return OpResult{}
}

func parseTopicPermission(r *varint.Reader) op {
	o := putTopicPermission{}
	r.Flags(&o.remove, &o.all)
	p := &o.permission
	p.User, p.Vhost, p.Exchange = r.Text(), r.Text(), r.Text()
	p.Write, p.Read = r.Text(), r.Text()
	return o
}

// AppendPutTopicPermission gives a user a topic permission.
func AppendPutTopicPermission(dst []byte, p users.TopicPermission) []byte {
	return appendTopicPermission(dst, p, false, false)
}

// AppendDeleteTopicPermission removes one or all of a user's topic permissions in a vhost.
func AppendDeleteTopicPermission(dst []byte, user, vhost, exchange string, all bool) []byte {
	return appendTopicPermission(dst, users.TopicPermission{User: user, Vhost: vhost, Exchange: exchange}, true, all)
}

// appendTopicPermission encodes the op. The two flags are the op's fields remove and all, in this order.
func appendTopicPermission(dst []byte, p users.TopicPermission, flags ...bool) []byte {
	dst = varint.AppendFlags(append(dst, byte(opPutTopicPermission)), flags...)
	return varint.AppendTexts(dst, p.User, p.Vhost, p.Exchange, p.Write, p.Read)
}
