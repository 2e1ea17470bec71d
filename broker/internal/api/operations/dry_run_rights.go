package operations

import (
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// rights holds the users and their permissions before a change.
type rights struct {
	users       []*users.User
	vhosts      map[string]bool
	permissions map[objects.Key]users.Permission
	topics      []users.TopicPermission
}

func rightsOf(s *topology.State) rights {
	r := rights{users: s.Users().All(), vhosts: map[string]bool{}, permissions: objects.ByKey(s.Users().Permissions()), topics: s.Users().TopicPermissions()}
	for _, v := range s.Vhosts() {
		r.vhosts[v.Name] = true
	}
	return r
}

// widenedIn lists the changes of the users and vhosts that exist both before and after.
func (r rights) widenedIn(after *topology.State) (changes []apitypes.RightChange) {
	stays := make(map[string]bool)
	for _, old := range r.users {
		if u := after.Users().Named(old.Name); u != nil {
			stays[u.Name] = true
			changes = append(changes, userChanges(old, u)...)
		}
	}
	for _, p := range after.Users().Permissions() {
		c := apitypes.RightChange{Kind: "permission", User: p.User, Vhost: p.Vhost, After: patternsOf(p)}
		if old, had := r.permissions[p.Key()]; had {
			c.Before = patternsOf(old)
		}
		if stays[p.User] && r.vhosts[p.Vhost] && mayWiden(c.Before, c.After) {
			changes = append(changes, c)
		}
	}
	topics := objects.ByKey(after.Users().TopicPermissions())
	for _, old := range r.topics { // A new topic permission only restricts its user.
		c := apitypes.RightChange{Kind: "topic_permission", User: old.User, Vhost: old.Vhost, Exchange: old.Exchange, Before: topicPatternsOf(old)}
		if p, has := topics[old.Key()]; has {
			c.After = topicPatternsOf(p)
		}
		if _, hasVhost := after.Vhost(old.Vhost); hasVhost && stays[old.User] && (c.After == nil || mayWiden(c.Before, c.After)) {
			changes = append(changes, c)
		}
	}
	return changes
}

func userChanges(old, u *users.User) (changes []apitypes.RightChange) {
	if !old.SameHash(u) {
		changes = append(changes, apitypes.RightChange{Kind: "password", User: u.Name})
	}
	tagsOf := func(u *users.User) map[string]string { return map[string]string{"tags": strings.Join(u.Tags, ",")} }
	if slices.ContainsFunc(u.Tags, func(tag string) bool { return !slices.Contains(old.Tags, tag) }) {
		changes = append(changes, apitypes.RightChange{Kind: "tags", User: u.Name, Before: tagsOf(old), After: tagsOf(u)})
	}
	return changes
}

func patternsOf(p users.Permission) map[string]string {
	return map[string]string{"configure": p.Configure, "write": p.Write, "read": p.Read}
}

func topicPatternsOf(p users.TopicPermission) map[string]string {
	return map[string]string{"write": p.Write, "read": p.Read}
}

// mayWiden reports whether a new pattern may match a name that the old one didn't. It can't compare two regular
// expressions, so it knows only those that match everything or nothing.
func mayWiden(before, after map[string]string) bool {
	for action, pattern := range after {
		if old := before[action]; old != pattern && old != ".*" && pattern != "" && pattern != "^$" {
			return true
		}
	}
	return false
}
