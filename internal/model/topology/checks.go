package topology

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The functions in this file validate new vhosts, users and permissions. They return a description
// of the problem, or "" if there is none.

// maxTexts limits the total size of an object's description and tags, in bytes. Every broker keeps
// these texts in memory, and reads them from a checkpoint as one record.
const maxTexts = 64 << 10

// CheckName validates the name of an object whose type has no Check function of its own.
func CheckName(name string) string {
	if !validName(name) {
		return fmt.Sprintf("its name must have from 1 to %d bytes", maxName)
	}
	return ""
}

func checkTexts(name string, texts ...string) string {
	size := 0
	for _, text := range texts {
		size += len(text)
	}
	if size > maxTexts {
		return fmt.Sprintf("its description and tags have %d bytes, where at most %d are allowed", size, maxTexts)
	}
	return CheckName(name)
}

func CheckVhost(v *Vhost) string {
	return checkTexts(v.Name, append([]string{v.Description, v.DefaultQueueType}, v.Tags...)...)
}

func CheckUser(u *User) string {
	if problem := CheckUserName(u.Name); problem != "" {
		return problem
	}
	if problem := checkTexts(u.Name, u.Tags...); problem != "" {
		return problem
	}
	if !u.Hashing.IsHash(u.PasswordHash) {
		return fmt.Sprintf("password_hash: %d bytes is not a valid length for a salted hash", len(u.PasswordHash))
	}
	return ""
}

func CheckPermission(p *Permission) string {
	for _, field := range []struct{ name, pattern string }{{"configure", p.Configure}, {"write", p.Write}, {"read", p.Read}} {
		if err := CheckPattern(field.pattern); err != nil {
			return "invalid_regexp: " + field.name + ": " + err.Error()
		}
	}
	if _, err := newPermission(*p); err != nil {
		return "invalid_regexp: " + err.Error()
	}
	return ""
}

func CheckTopicPermission(p *TopicPermission) string {
	for _, field := range []struct{ name, pattern string }{{"write", p.Write}, {"read", p.Read}} {
		if err := CheckPattern(field.pattern); err != nil {
			return "invalid_regexp: " + field.name + ": " + err.Error()
		}
	}
	if _, err := newTopicPermission(*p); err != nil {
		return "invalid_regexp: after replacing {username} and {vhost}: " + err.Error()
	}
	if len(p.Exchange) > maxName {
		return fmt.Sprintf("its exchange's name has more than %d bytes", maxName)
	}
	return ""
}

// CheckTable returns why t can't be encoded, or "".
func CheckTable(t amqp.Table) string {
	if len(t) == 0 {
		return ""
	}
	if _, err := amqp.AppendTable(nil, t); err != nil {
		return err.Error()
	}
	return ""
}

// Growth is the memory that new objects add to State.Size, and to State.SessionQueuesSize.
type Growth struct{ Topology, SessionQueues int64 }

func (g *Growth) add(ofSession bool, size int64) {
	if ofSession {
		g.SessionQueues += size
	} else {
		g.Topology += size
	}
}

// NewSize estimates the memory that new objects will use.
func NewSize(queues []*Queue, exchanges []*Exchange, bindings []Binding) (g Growth) {
	for _, q := range queues {
		g.add(isSessionQueue(q.Name), q.size())
	}
	for _, x := range exchanges {
		g.Topology += x.size()
	}
	for i := range bindings {
		b := &bindings[i]
		g.add(!b.ToExchange && isSessionQueue(b.Destination), bindingSize+int64(len(b.RoutingKey))+2*valueSize(b.Arguments))
	}
	return g
}
