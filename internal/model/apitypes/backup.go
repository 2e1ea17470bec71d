package apitypes

import "slices"

// Restored counts the objects that a restore created.
type Restored struct {
	Vhosts      int    `json:"vhosts"`
	Exchanges   int    `json:"exchanges"`
	Queues      int    `json:"queues"`
	Bindings    int    `json:"bindings"`
	Users       int    `json:"users"`
	Permissions int    `json:"permissions"`
	Messages    uint64 `json:"messages"`
	Bytes       uint64 `json:"bytes"`
	// Sessions and Retained count MQTT's persistent sessions and retained messages.
	Sessions int `json:"mqtt_sessions,omitempty"`
	Retained int `json:"mqtt_retained_messages,omitempty"`
	// Kept counts the objects that already existed unchanged.
	Kept int `json:"kept"`
	// Dropped lists the messages that the restored queues removed on their own during the restore.
	Dropped []Dropped `json:"dropped,omitempty"`
	// Gaps lists the messages that the backup could not save. The restored streams lack them too.
	Gaps StreamGaps `json:"gaps,omitempty"`
}

// StreamGaps lists ranges of messages that streams lack. The gaps of one stream follow one another in the list, in
// the order of their offsets.
type StreamGaps []StreamGap

// With appends a gap, or extends the last gap if the new one continues it.
func (all StreamGaps) With(gap StreamGap) StreamGaps {
	if n := len(all); n > 0 && all[n-1].Vhost == gap.Vhost && all[n-1].Queue == gap.Queue && all[n-1].Last+1 == gap.First {
		all[n-1].Last = gap.Last
		return all
	}
	return append(all, gap)
}

// Without removes the gaps of one stream.
func (all StreamGaps) Without(vhost, queue string) StreamGaps {
	return slices.DeleteFunc(all, func(gap StreamGap) bool { return gap.Vhost == vhost && gap.Queue == queue })
}

// Dropped counts the messages that one queue removed for one reason.
type Dropped struct {
	Vhost    string `json:"vhost"`
	Queue    string `json:"queue"`
	Reason   string `json:"reason"` // as in a queue's messages_removed
	Messages uint64 `json:"messages"`
}
