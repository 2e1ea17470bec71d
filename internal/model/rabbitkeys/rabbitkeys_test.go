package rabbitkeys

import (
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/reference"
)

func TestEachKeyHasOneRow(t *testing.T) {
	seen := map[string]bool{}
	for _, row := range Rows() {
		for _, key := range row.Keys {
			if seen[key.Name] || Find(strings.ReplaceAll(key.Name, "*", "1")) != row {
				t.Errorf("%s is listed twice, or another row hides it", key.Name)
			}
			seen[key.Name] = true
		}
	}
}

func TestAKeyOutsideTheSchemaGetsTheClosestRow(t *testing.T) {
	for key, want := range map[string]string{
		"mqtt.tcp_listen_options.ip":          "write the host",
		"mqtt.tcp_listen_options.ipv6_v6only": tuned,
		"management.restrictions.new.off":     "administrators can",
		"management.tcp.cowboy_opts.compress": tuned,
		"management.new":                      "no such setting",
		"heartbeat.1":                         "",
		"default_password":                    "",
	} {
		row := Find(key)
		if (row == nil) != (want == "") || (row != nil && !strings.Contains(row.Note, want)) {
			t.Errorf("%s has the row %+v, want the note %q", key, row, want)
		}
	}
}

func TestTheReferenceIsCurrent(t *testing.T) {
	tables, counts := map[Verdict][][]string{}, map[Verdict]int{}
	for _, row := range Rows() {
		if len(row.Keys) == 0 {
			continue
		}
		counts[row.Verdict] += len(row.Keys)
		cells, table := cellsOf(row), tables[row.Verdict]
		at := slices.IndexFunc(table, func(other []string) bool { return slices.Equal(other[1:], cells[1:]) })
		if at < 0 {
			tables[row.Verdict] = append(table, cells)
		} else {
			table[at][0] += ", " + cells[0]
		}
	}
	page := reference.New("Keys of rabbitmq.conf", "`internal/model/rabbitkeys`")
	page.Add("This page covers every key of RabbitMQ 3.13 to 4.3 and of their plugins: %d [are missing](#missing-keys), "+
		"%d [have their effect](#keys-that-have-their-effect), and %d [mean nothing here](#keys-that-mean-nothing-here). "+
		"[Importing](../from-rabbitmq/import.md#configuration) tells how to use your files, and what happens to any other key.",
		counts[Missing], counts[Applied], counts[Needless])
	page.Add("A `*` stands for a name or a number, and `…` for all of RabbitMQ's keys that begin in that way. "+
		"A release follows each single key that RabbitMQ %s lacks.", SchemaRelease)
	page.Add("## Missing keys")
	page.Add(`The broker warns of these keys. It does not start with a key that is marked "refused", if the key's feature is in use. ` +
		"A refused key of MQTT keeps only the listeners of MQTT closed.")
	page.Table([]string{"keys", "security", "fine with", "instead"}, tables[Missing])
	page.Add("## Keys that have their effect")
	page.Add("Each key becomes a [flag](commands.md) of `mirrormq serve`. The broker names a value that it can't apply.")
	page.Table([]string{"keys", "security", "", "counterpart"}, tables[Applied])
	page.Add("## Keys that mean nothing here")
	page.Add("The broker logs these keys as information. You can remove them.")
	page.Table([]string{"keys", "security", "", "reason"}, tables[Needless])
	page.Check(t, "../../../docs/reference/rabbitmq-conf.md")
}

// branchOf returns the shortest beginning of a key that several keys have, all of them in this row. It returns "" if
// there is none. A key that has its effect has no branch, because users must be able to look it up by its name.
func branchOf(key Key, row *Row) string {
	const fewestKeys = 3
	if row.Verdict == Applied {
		return ""
	}
	branch := ""
	for word := range strings.SplitSeq(key.Name, ".") {
		branch += word + "."
		own, others := 0, 0
		for _, r := range Rows() {
			for _, k := range r.Keys {
				switch {
				case !strings.HasPrefix(k.Name, branch):
				case r == row:
					own++
				default:
					others++
				}
			}
		}
		if own >= fewestKeys && others == 0 && branch != key.Name+"." {
			return branch
		}
	}
	return ""
}

func cellsOf(row *Row) []string {
	var keys []string
	for _, key := range row.Keys {
		text := reference.Code(key.Name)
		if branch := branchOf(key, row); branch != "" {
			text = reference.Code(branch + "…")
		} else if key.Release != "" {
			text += " (" + key.Release + ")"
		}
		if !slices.Contains(keys, text) {
			keys = append(keys, text)
		}
	}
	security, same := "", ""
	if row.IsWeakening() {
		security = "**refused**"
	} else if row.Security {
		security = "yes"
	}
	if row.Verdict == Missing {
		same = reference.Code(row.SameValues()...)
	}
	return []string{strings.Join(keys, ", "), security, same, reference.Text(row.Note)}
}
