package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// opCode is an op's first byte. The numbers are stored in logs, so never change them. Some numbers are
// skipped below; no release has used them.
type opCode byte

const (
	opEnd                opCode = 0 // only in checkpoints: marks the end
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
	opRelocateQueue      opCode = 25
	opPutPolicy          opCode = 26
	opDeletePolicy       opCode = 27
	opPutLimit           opCode = 28
	opPutParameter       opCode = 29
	opPutTopicPermission opCode = 30
	opPutHashedUser      opCode = 31
	opNoteDefinitions    opCode = 32
	opKeepSessionKey     opCode = 33
	opRaiseSessionEpoch  opCode = 34
	opRequireFormatLevel opCode = 36 // replaces opRaiseFormatLevel from format level 2 on
	opPutOwnedParameter  opCode = 37
	opAdoptParameter     opCode = 38
	opDeleteRevision     opCode = 39
	opAssignLink         opCode = 40
	opWithdrawBroker     opCode = 41
	opSwapRecord         opCode = 42
	opArrival            opCode = 43 // only in checkpoints: the index of the entry that last changed a queue's group
	opSwapMigration      opCode = 44
	opPutMigrationValue  opCode = 45
	opChangeSession      opCode = 46
	opRetain             opCode = 47
	opExpireRetained     opCode = 48
	opDeleteSharedQueue  opCode = 49
	opIfHolder           opCode = 50 // applies the next op only if a given connection still owns its MQTT session
	opFence              opCode = 51
	opRaiseRepairEpoch   opCode = 52
	opRelocationStep     opCode = 53
	opRelocation         opCode = 54 // only in checkpoints: the details of a queue's latest relocation
	opMQTTLimits         opCode = 55 // sets the limits on MQTT's state for the whole submission
	opBeginTicket        opCode = 56 // only after opIfHolder, like the next two
	opEndTicket          opCode = 57
	opWithdrawRetained   opCode = 58
	opSetTopicKeys       opCode = 59
	opRebindSessions     opCode = 60
	opDeleteRetained     opCode = 61
	opAuthor             opCode = 64 // names the author of the whole submission, for the journal
	opJournal            opCode = 65
	opSetAdmission       opCode = 66
	opNextRepairEpoch    opCode = 67
	opSetMove            opCode = 68
	opDeleteLostQueue    opCode = 69
	opChangeOverrides    opCode = 70
	opPinQueue           opCode = 71
	opUnpinQueues        opCode = 72
)

// op is one change, decoded.
type op interface {
	apply(s *State, fx *Effects) OpResult
}

// parseOp decodes an op's fields from r. The caller has already read the op's code. The result is
// meaningless if r has failed.
func parseOp(code opCode, r *varint.Reader) op {
	switch code {
	case opPutVhost:
		v := Vhost{Name: r.Text(), Description: r.Text(), Tags: parseStrings(r)}
		v.DefaultQueueType = r.Text()
		return putVhost{v}
	case opDeleteVhost:
		return deleteVhost{r.Text()}
	case opPutUser:
		return putUser{parseUser(r)}
	case opPutFirstUser:
		return putFirstUser{parseUser(r)}
	case opDeleteUser:
		return deleteUser{r.Text()}
	case opPutPermission:
		p := users.Permission{User: r.Text(), Vhost: r.Text()}
		p.Configure, p.Write, p.Read = r.Text(), r.Text(), r.Text()
		return putPermission{p}
	case opDeletePermission:
		return deletePermission{user: r.Text(), vhost: r.Text()}
	case opDeclareExchange:
		e := Exchange{Vhost: r.Text(), Name: r.Text(), Kind: r.Text()}
		r.Flags(&e.Durable, &e.AutoDelete, &e.Internal)
		e.Arguments = parseTable(r)
		return declareExchange{e}
	case opDeleteExchange:
		o := deleteExchange{vhost: r.Text(), name: r.Text()}
		r.Flags(&o.ifUnused)
		return o
	case opDeclareQueue:
		return parseDeclareQueue(r)
	case opDeleteQueue:
		return deleteQueue{vhost: r.Text(), name: r.Text(), id: entry.QueueID(r.Uint64())}
	case opBind:
		return bind{parseBinding(r)}
	case opUnbind:
		return unbind{parseBinding(r)}
	case opDeleteVolatile:
		return deleteVolatile{r.Text(), r.Uvarint()}
	case opDeleteOwned:
		return deleteOwned{r.Text()}
	case opDeleteTransient:
		return deleteTransient{}
	case opRaiseFormatLevel, opRequireFormatLevel:
		return parseFormatLevel(r)
	case opForgetTransient:
		return forgetTransient{r.Uvarint()}
	case opJournal:
		return addToJournal{journal.ParseEntry(r)}
	case opPutMembers:
		return parsePutMembers(r)
	case opRelocateQueue:
		return relocateQueue{entry.QueueID(r.Uint64()), parseHome(r), parseHome(r)}
	case opSetMove:
		return setMove{entry.QueueID(r.Uint64()), r.Uvarint(), parseMove(r)}
	case opRelocationStep:
		return relocationStep{relocateQueue{entry.QueueID(r.Uint64()), parseHome(r), parseHome(r)}, r.Uvarint()}
	}
	return parseRemainingOp(code, r)
}

// parseRemainingOp decodes the remaining ops for parseOp: policies, limits, parameters and others.
func parseRemainingOp(code opCode, r *varint.Reader) op {
	switch code {
	case opDeleteSharedQueue:
		return deleteSharedQueue{deleteQueue{vhost: r.Text(), name: r.Text(), id: entry.QueueID(r.Uint64())}}
	case opPinQueue:
		return pinQueue{entry.QueueID(r.Uint64())}
	case opUnpinQueues:
		return unpinQueues{}
	case opDeleteLostQueue:
		return deleteLostQueue{deleteQueue{vhost: r.Text(), name: r.Text(), id: entry.QueueID(r.Uint64())}}
	case opPutPolicy:
		return putPolicy{parsePolicy(r)}
	case opDeletePolicy:
		o := deletePolicy{vhost: r.Text(), name: r.Text()}
		r.Flags(&o.operator)
		return o
	case opChangeOverrides:
		return parseChangeOverrides(r)
	case opPutLimit:
		return parseLimit(r)
	case opPutParameter:
		return putParameter{parseParameter(r)}
	case opPutTopicPermission:
		return parseTopicPermission(r)
	case opPutHashedUser:
		u := parseUser(r)
		u.Hashing = users.Hashing(r.Text())
		return putUser{u}
	case opNoteDefinitions:
		return noteDefinitions{r.Text()}
	case opKeepSessionKey:
		return keepSessionKey{r.Text()}
	case opRaiseSessionEpoch:
		return raiseSessionEpoch{r.Text(), r.Uvarint()}
	case opPutOwnedParameter:
		return putOwnedParameter{parseOwnedParameter(r), r.Uvarint()}
	case opAdoptParameter:
		return adoptParameter{parseOwnedParameter(r)}
	case opDeleteRevision:
		return deleteRevision{parseParameter(r), r.Uvarint()}
	case opSwapRecord:
		return swapRecord{parseParameter(r), r.Text()}
	case opSwapMigration:
		return swapMigration{migrationstate.Fence(r.Text()), r.Text(), r.Text(), r.Text()}
	case opPutMigrationValue:
		return putMigrationValue{migrationstate.Fence(r.Text()), r.Text(), r.Text()}
	case opChangeSession, opRetain, opExpireRetained, opDeleteRetained:
		return parseMQTTOp(code, r)
	case opSetTopicKeys, opRebindSessions:
		return parseTopicKeysOp(code, r)
	case opSetAdmission:
		return setAdmission{r.Text(), r.Uvarint()}
	case opIfHolder:
		return parseIfHolder(r)
	case opFence:
		return parseFence(r)
	case opRaiseRepairEpoch:
		return raiseRepairEpoch{r.Uvarint()}
	case opNextRepairEpoch:
		return nextRepairEpoch{}
	case opAssignLink:
		return parseAssignLink(r)
	case opWithdrawBroker:
		o := withdrawBroker{name: r.Text()}
		r.Flags(&o.withdrawn)
		return o
	}
	r.Fail("unknown op")
	return nil
}

func parseDeclareQueue(r *varint.Reader) op {
	q := &Queue{ID: entry.QueueID(r.Uint64()), Group: entry.GroupID(r.Uvarint())}
	q.Vhost, q.Name = r.Text(), r.Text()
	var isUnmirrored, hasOverrides bool
	r.Flags(&q.Durable, &q.Exclusive, &q.AutoDelete, &isUnmirrored, &hasOverrides)
	if isUnmirrored {
		q.Mirroring = Unmirrored
	}
	q.Owner, q.Broker, q.Boot = r.Text(), r.Text(), r.Uvarint()
	q.Type, q.AckQuorum = r.Text(), r.Text()
	q.Arguments = parseTable(r)
	if hasOverrides {
		*q = q.WithOverrides(policies.Overrides(parseTable(r)))
	}
	return declareQueue{q}
}

func parseBinding(r *varint.Reader) Binding {
	b := Binding{Vhost: r.Text(), Source: r.Text()}
	r.Flags(&b.ToExchange)
	b.Destination, b.RoutingKey = r.Text(), r.Text()
	b.Arguments = parseTable(r)
	return b
}

// AppendPutVhost creates a vhost or updates its metadata.
func AppendPutVhost(dst []byte, v Vhost) []byte {
	dst = varint.AppendBytes(append(dst, byte(opPutVhost)), v.Name)
	dst = appendStrings(varint.AppendBytes(dst, v.Description), v.Tags)
	return varint.AppendBytes(dst, v.DefaultQueueType)
}

// AppendDeleteVhost deletes a vhost and everything in it.
func AppendDeleteVhost(dst []byte, name string) []byte {
	return varint.AppendBytes(append(dst, byte(opDeleteVhost)), name)
}

// AppendDeclareExchange declares an exchange. The op ignores e.Predeclared, and derives e.Alternate
// from e.Arguments. If the arguments can't be encoded, the function returns dst unchanged and an error.
func AppendDeclareExchange(dst []byte, e *Exchange) ([]byte, error) {
	d := varint.AppendBytes(append(dst, byte(opDeclareExchange)), e.Vhost)
	d = varint.AppendBytes(varint.AppendBytes(d, e.Name), e.Kind)
	return appendTable(dst, varint.AppendFlags(d, e.Durable, e.AutoDelete, e.Internal), e.Arguments)
}

// AppendDeleteExchange deletes an exchange.
func AppendDeleteExchange(dst []byte, vhost, name string, ifUnused bool) []byte {
	return varint.AppendFlags(varint.AppendBytes(varint.AppendBytes(append(dst, byte(opDeleteExchange)), vhost), name), ifUnused)
}

// AppendDeclareQueue adds a queue to the registry. The caller chooses a random nonzero ID. The function returns an
// error if the arguments can't be encoded, as AppendDeclareExchange does.
// REQUIRES: q is not Unmirrored below StoreLevel, and has no overrides below OverridesLevel.
func AppendDeclareQueue(dst []byte, q *Queue) ([]byte, error) {
	d := binary.LittleEndian.AppendUint64(append(dst, byte(opDeclareQueue)), uint64(q.ID))
	d = binary.AppendUvarint(d, uint64(q.Group))
	d = varint.AppendBytes(varint.AppendBytes(d, q.Vhost), q.Name)
	overrides := q.Overrides()
	d = varint.AppendFlags(d, q.Durable, q.Exclusive, q.AutoDelete, q.Mirroring == Unmirrored, overrides != nil)
	d = binary.AppendUvarint(varint.AppendBytes(varint.AppendBytes(d, q.Owner), q.Broker), q.Boot)
	d = varint.AppendBytes(varint.AppendBytes(d, q.Type), q.AckQuorum)
	d, err := appendTable(dst, d, q.Arguments)
	if err != nil || overrides == nil {
		return d, err
	}
	return appendTable(dst, d, amqp.Table(overrides))
}

// AppendDeleteQueue removes a queue and its bindings from the registry. If id is not 0, it must be
// the queue's ID. So a late delete does not remove a newer queue of the same name. The caller
// must check the if-unused and if-empty conditions.
func AppendDeleteQueue(dst []byte, vhost, name string, id entry.QueueID) []byte {
	dst = varint.AppendBytes(varint.AppendBytes(append(dst, byte(opDeleteQueue)), vhost), name)
	return binary.LittleEndian.AppendUint64(dst, uint64(id))
}

// AppendBind adds a binding. It returns an error if the arguments can't be encoded.
func AppendBind(dst []byte, b *Binding) ([]byte, error) { return appendBinding(dst, opBind, b) }

// AppendUnbind removes a binding. It returns an error if the arguments can't be encoded.
func AppendUnbind(dst []byte, b *Binding) ([]byte, error) { return appendBinding(dst, opUnbind, b) }

func appendBinding(dst []byte, code opCode, b *Binding) ([]byte, error) {
	d := varint.AppendBytes(varint.AppendBytes(append(dst, byte(code)), b.Vhost), b.Source)
	d = varint.AppendBytes(varint.AppendBytes(varint.AppendFlags(d, b.ToExchange), b.Destination), b.RoutingKey)
	return appendTable(dst, d, b.Arguments)
}

// AppendDeleteOwned deletes the exclusive queues of a connection that is gone.
func AppendDeleteOwned(dst []byte, owner string) []byte {
	return varint.AppendBytes(append(dst, byte(opDeleteOwned)), owner)
}

// AppendDeleteTransient deletes all non-durable exchanges and their bindings, as RabbitMQ does when
// the whole cluster restarts. O(exchanges). If several brokers may submit the op, a late one could delete exchanges
// that clients have declared since. Use AppendForgetTransient then, which takes effect only once for each restart.
func AppendDeleteTransient(dst []byte) []byte { return append(dst, byte(opDeleteTransient)) }

// appendTable appends the table to d, which is dst followed by an unfinished op. On an error it returns dst, and so
// drops that op.
func appendTable(dst, d []byte, t amqp.Table) ([]byte, error) {
	d, err := amqp.AppendTable(d, t)
	if err != nil {
		return dst, err
	}
	return d, nil
}
