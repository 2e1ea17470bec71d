package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
)

// opCode is an op's first byte. The numbers are in logs: never change one. No release wrote
// the missing numbers.
type opCode byte

const (
	opEnd                opCode = 0 // only in checkpoints: their end
	opPutVhost           opCode = 1
	opDeleteVhost        opCode = 2
	opPutUser            opCode = 3
	opDeleteUser         opCode = 4
	opPutPermission      opCode = 5
	opDeletePermission   opCode = 6
	opDeclareExchange    opCode = 7
	opDeleteExchange     opCode = 8
	opDeclareQueue       opCode = 9
	opDeleteQueue        opCode = 10
	opBind               opCode = 11
	opUnbind             opCode = 12
	opDeleteVolatile     opCode = 13
	opDeleteOwned        opCode = 14
	opDeleteTransient    opCode = 16
	opSession            opCode = 17 // only in checkpoints: a session and its last sequence
	opPutFirstUser       opCode = 18
	opRaiseFormatLevel   opCode = 19
	opPutMembers         opCode = 20
	opForgetTransient    opCode = 24
	opMoveQueue          opCode = 25
	opPutPolicy          opCode = 26
	opDeletePolicy       opCode = 27
	opPutLimit           opCode = 28
	opPutParameter       opCode = 29
	opPutTopicPermission opCode = 30
	opPutHashedUser      opCode = 31
	opNoteDefinitions    opCode = 32
	opKeepSessionKey     opCode = 33
	opRaiseSessionEpoch  opCode = 34
	opRequireFormatLevel opCode = 36 // opRaiseFormatLevel from level 2 on
)

// op is one change, decoded.
type op interface {
	apply(s *State, fx *Effects) OpResult
}

// parseOp decodes the op whose code has been read. The result is meaningless if r has failed.
func parseOp(code opCode, r *reader) op {
	switch code {
	case opPutVhost:
		v := Vhost{Name: r.string("vhost"), Description: r.string("description"), Tags: r.strings("tags")}
		v.DefaultQueueType = r.string("default queue type")
		return putVhost{v}
	case opDeleteVhost:
		return deleteVhost{r.string("vhost")}
	case opPutUser:
		return putUser{parseUser(r)}
	case opPutFirstUser:
		return putFirstUser{parseUser(r)}
	case opDeleteUser:
		return deleteUser{r.string("user")}
	case opPutPermission:
		p := Permission{User: r.string("user"), Vhost: r.string("vhost")}
		p.Configure, p.Write, p.Read = r.string("configure"), r.string("write"), r.string("read")
		return putPermission{p}
	case opDeletePermission:
		return deletePermission{r.string("user"), r.string("vhost")}
	case opDeclareExchange:
		e := Exchange{Vhost: r.string("vhost"), Name: r.string("exchange"), Kind: r.string("kind")}
		r.flags("exchange flags", &e.Durable, &e.AutoDelete, &e.Internal)
		e.Arguments = r.table("exchange arguments")
		return declareExchange{e}
	case opDeleteExchange:
		o := deleteExchange{vhost: r.string("vhost"), name: r.string("exchange")}
		r.flags("delete flags", &o.ifUnused)
		return o
	case opDeclareQueue:
		return parseDeclareQueue(r)
	case opDeleteQueue:
		return deleteQueue{r.string("vhost"), r.string("queue"), entry.QueueID(r.fixed64("queue id"))}
	case opBind:
		return bind{parseBinding(r)}
	case opUnbind:
		return unbind{parseBinding(r)}
	case opDeleteVolatile:
		return deleteVolatile{r.string("broker"), r.uvarint("boot")}
	case opDeleteOwned:
		return deleteOwned{r.string("owner")}
	case opDeleteTransient:
		return deleteTransient{}
	case opRaiseFormatLevel, opRequireFormatLevel:
		return parseFormatLevel(r)
	case opForgetTransient:
		return forgetTransient{r.uvarint("restarts")}
	case opPutMembers:
		return parsePutMembers(r)
	case opMoveQueue:
		return moveQueue{entry.QueueID(r.fixed64("queue id")), parseHome(r), parseHome(r)}
	}
	return parseRule(code, r)
}

// parseRule decodes the remaining ops for parseOp: policies, limits, parameters and others.
func parseRule(code opCode, r *reader) op {
	switch code {
	case opPutPolicy:
		return putPolicy{parsePolicy(r)}
	case opDeletePolicy:
		o := deletePolicy{vhost: r.string("vhost"), key: policyKey{name: r.string("policy")}}
		r.flags("policy flags", &o.key.operator)
		return o
	case opPutLimit:
		return parseLimit(r)
	case opPutParameter:
		return putParameter{Parameter{r.string("vhost"), r.string("component"), r.string("parameter"), r.string("value")}}
	case opPutTopicPermission:
		return parseTopicPermission(r)
	case opPutHashedUser:
		u := parseUser(r)
		u.Hashing = Hashing(r.string("hashing"))
		return putUser{u}
	case opNoteDefinitions:
		return noteDefinitions{r.string("hash of definitions")}
	case opKeepSessionKey:
		return keepSessionKey{r.string("session key")}
	case opRaiseSessionEpoch:
		return raiseSessionEpoch{r.string("user"), r.uvarint("session epoch")}
	}
	r.fail("unknown op")
	return nil
}

func parseUser(r *reader) User {
	return User{Name: r.string("user"), PasswordHash: append([]byte(nil), r.bytes("password hash")...), Tags: r.strings("tags")}
}

func parseDeclareQueue(r *reader) op {
	q := &Queue{ID: entry.QueueID(r.fixed64("queue id")), Group: entry.GroupID(r.uvarint("group"))}
	q.Vhost, q.Name = r.string("vhost"), r.string("queue")
	r.flags("queue flags", &q.Durable, &q.Exclusive, &q.AutoDelete)
	q.Owner, q.Broker, q.Boot = r.string("owner"), r.string("broker"), r.uvarint("boot")
	q.Type, q.AckQuorum = r.string("queue type"), r.string("ack quorum")
	q.Arguments = r.table("queue arguments")
	return declareQueue{q}
}

func parseBinding(r *reader) Binding {
	b := Binding{Vhost: r.string("vhost"), Source: r.string("source")}
	r.flags("binding flags", &b.ToExchange)
	b.Destination, b.RoutingKey = r.string("destination"), r.string("routing key")
	b.Arguments = r.table("binding arguments")
	return b
}

// AppendPutVhost creates a vhost or updates its metadata.
func AppendPutVhost(dst []byte, v Vhost) []byte {
	dst = appendBytes(append(dst, byte(opPutVhost)), v.Name)
	dst = appendStrings(appendBytes(dst, v.Description), v.Tags)
	return appendBytes(dst, v.DefaultQueueType)
}

// AppendDeleteVhost deletes a vhost and all that is in it.
func AppendDeleteVhost(dst []byte, name string) []byte {
	return appendBytes(append(dst, byte(opDeleteVhost)), name)
}

// AppendPutUser creates a user, or changes a user's password hash and tags. The result is Refused
// if no administrator would be left. A Hashing other than SHA256 needs format level 1.
func AppendPutUser(dst []byte, u User) []byte {
	if u.Hashing != SHA256 {
		return appendBytes(appendUser(dst, opPutHashedUser, u), string(u.Hashing))
	}
	return appendUser(dst, opPutUser, u)
}

// AppendPutFirstUser creates a user with full permissions in all existing vhosts. It does nothing
// if any user other than guest exists. If the new user can manage users and guest still has its
// default password, guest is deleted.
func AppendPutFirstUser(dst []byte, u User) []byte { return appendUser(dst, opPutFirstUser, u) }

func appendUser(dst []byte, code opCode, u User) []byte {
	dst = appendBytes(append(dst, byte(code)), u.Name)
	return appendStrings(appendBytes(dst, u.PasswordHash), u.Tags)
}

// AppendDeleteUser deletes a user and the user's permissions. The result is Refused for the last
// administrator.
func AppendDeleteUser(dst []byte, name string) []byte {
	return appendBytes(append(dst, byte(opDeleteUser)), name)
}

// AppendPutPermission sets a user's permissions in a vhost.
func AppendPutPermission(dst []byte, p Permission) []byte {
	dst = append(dst, byte(opPutPermission))
	for _, s := range []string{p.User, p.Vhost, p.Configure, p.Write, p.Read} {
		dst = appendBytes(dst, s)
	}
	return dst
}

// AppendDeletePermission removes a user's permissions in a vhost.
func AppendDeletePermission(dst []byte, user, vhost string) []byte {
	return appendBytes(appendBytes(append(dst, byte(opDeletePermission)), user), vhost)
}

// AppendDeclareExchange declares an exchange. It ignores Predeclared, and Alternate is derived from
// Arguments. If the table can't be encoded, it returns dst unchanged and an error.
func AppendDeclareExchange(dst []byte, e *Exchange) ([]byte, error) {
	d := appendBytes(append(dst, byte(opDeclareExchange)), e.Vhost)
	d = appendBytes(appendBytes(d, e.Name), e.Kind)
	return appendTable(dst, appendFlags(d, e.Durable, e.AutoDelete, e.Internal), e.Arguments)
}

// AppendDeleteExchange deletes an exchange.
func AppendDeleteExchange(dst []byte, vhost, name string, ifUnused bool) []byte {
	return appendFlags(appendBytes(appendBytes(append(dst, byte(opDeleteExchange)), vhost), name), ifUnused)
}

// AppendDeclareQueue adds a queue to the registry. The caller chooses a random nonzero ID. It fails
// like AppendDeclareExchange.
func AppendDeclareQueue(dst []byte, q *Queue) ([]byte, error) {
	d := binary.LittleEndian.AppendUint64(append(dst, byte(opDeclareQueue)), uint64(q.ID))
	d = binary.AppendUvarint(d, uint64(q.Group))
	d = appendBytes(appendBytes(d, q.Vhost), q.Name)
	d = appendFlags(d, q.Durable, q.Exclusive, q.AutoDelete)
	d = binary.AppendUvarint(appendBytes(appendBytes(d, q.Owner), q.Broker), q.Boot)
	d = appendBytes(appendBytes(d, q.Type), q.AckQuorum)
	return appendTable(dst, d, q.Arguments)
}

// AppendDeleteQueue removes a queue and its bindings from the registry. A nonzero id must match,
// which protects a queue that was declared again under the same name. The caller must check
// if-unused and if-empty.
func AppendDeleteQueue(dst []byte, vhost, name string, id entry.QueueID) []byte {
	dst = appendBytes(appendBytes(append(dst, byte(opDeleteQueue)), vhost), name)
	return binary.LittleEndian.AppendUint64(dst, uint64(id))
}

// AppendBind adds a binding. It fails like AppendDeclareExchange.
func AppendBind(dst []byte, b *Binding) ([]byte, error) { return appendBinding(dst, opBind, b) }

// AppendUnbind removes a binding. It fails like AppendDeclareExchange.
func AppendUnbind(dst []byte, b *Binding) ([]byte, error) { return appendBinding(dst, opUnbind, b) }

func appendBinding(dst []byte, code opCode, b *Binding) ([]byte, error) {
	d := appendBytes(appendBytes(append(dst, byte(code)), b.Vhost), b.Source)
	d = appendBytes(appendBytes(appendFlags(d, b.ToExchange), b.Destination), b.RoutingKey)
	return appendTable(dst, d, b.Arguments)
}

// AppendDeleteVolatile deletes a broker's volatile queues, except those declared in the given boot.
// No real boot is 0, so 0 deletes all. Brokers write deleteQueue instead, since this op misses
// queues (see Queue.Volatile). O(queues).
func AppendDeleteVolatile(dst []byte, broker string, boot uint64) []byte {
	return binary.AppendUvarint(appendBytes(append(dst, byte(opDeleteVolatile)), broker), boot)
}

// AppendDeleteOwned deletes the exclusive queues of a connection that is gone.
func AppendDeleteOwned(dst []byte, owner string) []byte {
	return appendBytes(append(dst, byte(opDeleteOwned)), owner)
}

// AppendDeleteTransient deletes all non-durable exchanges and their bindings, as RabbitMQ does when
// the whole cluster restarts. O(exchanges). If several brokers may submit it, use
// AppendForgetTransient.
func AppendDeleteTransient(dst []byte) []byte { return append(dst, byte(opDeleteTransient)) }

// appendTable finishes the op in d with its table. On an error it returns the original dst.
func appendTable(dst, d []byte, t amqp.Table) ([]byte, error) {
	d, err := amqp.AppendTable(d, t)
	if err != nil {
		return dst, err
	}
	return d, nil
}
