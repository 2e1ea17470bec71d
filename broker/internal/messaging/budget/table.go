package budget

import (
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/buffers"
)

// Uncounted is the size in bytes of a buffer or a submission that each connection may have outside all budgets.
const Uncounted = 4 << 10

// minInputBuffers is the number of large buffers that Table.Input always has room for.
const minInputBuffers = 64

// Table has the budgets that all clients share. docs/reference/limits.md says what happens beyond each.
type Table struct {
	Input      Budget // the readers' buffers above the smallest size
	Incoming   Budget // large messages that are being received or committed
	Unfinished Budget // client data that can't be submitted until the client sends more
	Outgoing   Budget // large bodies that writers have loaded
	ReadAhead  Budget // the log's entries and the streams' batches that wait for their clients
	Output     Budget // encoded output
	Consumers  Budget // channels and consumers
	Routes     Budget // the route caches
}

type row struct {
	name    string // in the metrics
	budget  *Budget
	divisor int64 // the limit is the argument of SetLimits, divided by this number
	least   int64
}

func (t *Table) rows() []row {
	return []row{
		{"input_buffers", &t.Input, 1, minInputBuffers * buffers.LargestBuffer},
		{"incoming_messages", &t.Incoming, 2, 0},
		{"unfinished", &t.Unfinished, 1, 0},
		{"outgoing_messages", &t.Outgoing, 2, 0},
		{"read_ahead", &t.ReadAhead, 4, 0},
		{"output", &t.Output, 1, 0},
		{"consumers", &t.Consumers, 2, 0},
		{"routes", &t.Routes, 1, 0},
	}
}

// SetLimits derives all limits from that of Unfinished, which is usually a quarter of the memory at which the broker
// raises its alarm.
func (t *Table) SetLimits(unfinished int64) {
	for _, r := range t.rows() {
		r.budget.Limit = max(unfinished/r.divisor, r.least)
	}
}

// Figures describes each budget.
func (t *Table) Figures() (list []figures.Budget) {
	for _, r := range t.rows() {
		list = append(list, figures.Budget{Name: r.name, Used: r.budget.Used(), Limit: r.budget.Limit})
	}
	return list
}
