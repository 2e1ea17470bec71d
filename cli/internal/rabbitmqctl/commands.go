package rabbitmqctl

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// command is a command of RabbitMQ's tools.
type command struct {
	name, arguments, help string
	least, most           int // the minimum and maximum number of arguments; a maximum of -1 means no limit
	timeout               time.Duration
	waits                 bool // whether the command waits for the broker to start
	run                   func(ctx context.Context, x *ctl, args []string) error
}

func (c *command) checkCount(args []string) string {
	switch {
	case len(args) < c.least:
		return "not enough arguments."
	case c.most >= 0 && len(args) > c.most:
		return "too many arguments."
	case c.least > 0 && args[0] == "":
		return "the first argument is empty."
	}
	return ""
}

// commands lists the commands in the order in which the help text shows them.
var commands = []command{
	{"await_startup", "[--timeout <timeout>]", "waits until the broker serves clients", 0, 0, 5 * time.Minute, true, awaitStartup},
	{"cluster_status", "", "shows the brokers of the cluster", 0, 0, 0, false, clusterStatus},
	{"ping", "", "checks that the broker answers", 0, 0, time.Minute, false, ping},
	{"status", "", "shows the broker's status", 0, 0, 0, false, status},
	{"version", "", "shows the version of RabbitMQ that the broker behaves as", 0, 0, 0, false, printVersion},
	{"check_running", "", "checks that clients are served", 0, 0, 0, false, checkRunning},
	{"check_alarms", "", "checks for alarms in the cluster", 0, 0, 0, false, checkAlarms},
	{"check_local_alarms", "", "checks for alarms of the broker", 0, 0, 0, false, checkLocalAlarms},
	{"check_port_connectivity", "", "connects to each port of the broker", 0, 0, 0, false, checkPorts},
	{"list_connections", "[<column>, ...]", "lists connections", 0, -1, 0, false, listConnections},
	{"list_queues", "[--vhost <vhost>] [--local] [--no-table-headers] [<column>, ...]", "lists queues", 0, -1, time.Minute, false, listQueues},
	{"add_user", "<username> <password>", "creates a user", 1, 2, 0, false, addUser},
	{"change_password", "<username> <password>", "changes a user's password", 1, 2, 0, false, changePassword},
	{"clear_password", "<username>", "removes a user's password, which disables password login", 1, 1, 0, false, clearPassword},
	{"authenticate_user", "<username> <password>", "checks a password", 1, 2, 0, false, authenticate},
	{"list_user_permissions", "[--no-table-headers] <username>", "lists a user's permissions in each vhost", 1, 1, 0, false, listUserPermissions},
	{"delete_user", "<username>", "deletes a user", 1, 1, 0, false, deleteUser},
	{"list_users", "[--no-table-headers]", "lists users", 0, 0, 0, false, listUsers},
	{"set_user_tags", "<username> <tag> [...]", "replaces a user's tags", 1, -1, 0, false, setTags},
	{"list_permissions", "[--vhost <vhost>] [--no-table-headers]", "lists the permissions in a vhost", 0, 0, 0, false, listPermissions},
	{"set_permissions", "[--vhost <vhost>] <username> <conf> <write> <read>", "sets a user's permissions in a vhost", 4, 4, 0, false, setPermissions},
	{"clear_permissions", "[--vhost <vhost>] <username>", "removes a user's permissions in a vhost", 1, 1, 0, false, clearPermissions},
	{"list_topic_permissions", "[--vhost <vhost>] [--no-table-headers]", "lists the topic permissions in a vhost", 0, 0, 0, false, listTopicPermissions},
	{"list_user_topic_permissions", "[--no-table-headers] <username>", "lists the topic permissions of a user", 1, 1, 0, false, listUserTopicPermissions},
	{"set_topic_permissions", "[--vhost <vhost>] <username> <exchange> <write> <read>", "limits a user's routing keys at a topic exchange", 4, 4, 0, false, setTopicPermissions},
	{"clear_topic_permissions", "[--vhost <vhost>] <username> [<exchange>]", "removes a user's topic permissions for one exchange or all", 1, 2, 0, false, clearTopicPermissions},
	{"list_policies", "[--vhost <vhost>] [--no-table-headers]", "lists the policies of a vhost", 0, 0, 0, false, listPolicies},
	{"set_policy", "[--vhost <vhost>] [--priority <priority>] [--apply-to <apply-to>] <name> <pattern> <definition>", "creates or changes a policy", 3, 3, 0, false, setPolicy},
	{"clear_policy", "[--vhost <vhost>] <name>", "deletes a policy", 1, 1, 0, false, clearPolicy},
	{"add_vhost", "<vhost> [--description <description> --tags \"<tag1>,<tag2>,<...>\" --default-queue-type <quorum|classic|stream>]", "creates a vhost", 1, 1, 0, false, addVhost},
	{"delete_vhost", "<vhost>", "deletes a vhost with its queues", 1, 1, 0, false, deleteVhost},
	{"list_vhosts", "[--no-table-headers] [<column>, ...]", "lists vhosts", 0, -1, 0, false, listVhosts},
	{"export_definitions", "<file_path | \"-\"> [--format <json>]", "writes all definitions to a file", 1, 1, 0, false, exportDefinitions},
	{"import_definitions", "<file_path | \"-\"> [--format <json>]", "imports definitions from a file", 0, 1, 0, false, importDefinitions},
}

// readPassword returns the second argument, or else a line from standard input.
func readPassword(x *ctl, args []string) (string, error) {
	if len(args) == 2 {
		return args[1], nil
	}
	x.say("Password: ")
	line, err := bufio.NewReader(x.in).ReadString('\n')
	if line = strings.TrimRight(line, "\r\n"); line == "" {
		return "", fail(exitBadData, "Password is not provided via argument or stdin")
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return line, err
}

func noUser(name string, err error) error {
	if exit.IsNotFound(err) {
		return fail(exitNoUser, "User %q does not exist", name)
	}
	return err
}

type userBody struct {
	Password *string  `json:"password,omitempty"` // nil clears the password
	Tags     []string `json:"tags"`
}

func addUser(ctx context.Context, x *ctl, args []string) error {
	x.say("Adding user %q ...", args[0])
	password, err := readPassword(x, args)
	if err != nil {
		return err
	}
	switch there, err := x.api.Has(ctx, api.UserPath(args[0])); {
	case err != nil:
		return err
	case there:
		return fail(exitFailed, "User %q already exists", args[0])
	}
	if err := x.put(ctx, api.UserPath(args[0]), userBody{&password, []string{}}); err != nil {
		return err
	}
	x.say("Done. Don't forget to grant the user permissions to some virtual hosts! See 'rabbitmqctl help set_permissions' to learn more.")
	return nil
}

func changePassword(ctx context.Context, x *ctl, args []string) error {
	x.say("Changing password for user %q ...", args[0])
	password, err := readPassword(x, args)
	if err != nil {
		return err
	}
	var u httpapi.User
	if err := x.api.Get(ctx, api.UserPath(args[0]), &u); err != nil {
		return noUser(args[0], err)
	}
	return x.put(ctx, api.UserPath(args[0]), userBody{&password, u.Tags})
}

func clearPassword(ctx context.Context, x *ctl, args []string) error {
	x.say("Clearing password for user %q ...", args[0])
	var u httpapi.User
	if err := x.api.Get(ctx, api.UserPath(args[0]), &u); err != nil {
		return noUser(args[0], err)
	}
	return x.put(ctx, api.UserPath(args[0]), userBody{nil, u.Tags})
}

func authenticate(ctx context.Context, x *ctl, args []string) error {
	x.say("Authenticating user %q ...", args[0])
	password, err := readPassword(x, args)
	if err != nil {
		return err
	}
	answer, err := x.api.As(args[0], password).Send(ctx, http.MethodGet, "whoami", nil, 0)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return err
	}
	// not_authorised means that the password is right, but the user lacks a tag for the API.
	if kind, _ := api.ReasonOf(text, ""); answer.StatusCode != http.StatusOK && kind != "not_authorised" {
		return fail(exitBadData, "failed to authenticate user %q", args[0])
	}
	fmt.Fprintln(x.out, "Success")
	return nil
}

func setTags(ctx context.Context, x *ctl, args []string) error {
	tags := args[1:]
	x.say("Setting tags for user %q to [%s] ...", args[0], strings.Join(tags, ", "))
	return noUser(args[0], x.api.SetTags(ctx, args[0], tags))
}

func deleteUser(ctx context.Context, x *ctl, args []string) error {
	x.say("Deleting user %q ...", args[0])
	return noUser(args[0], x.remove(ctx, api.UserPath(args[0])))
}

// asInvalid converts the broker's rejection of a request to a ctlError.
func asInvalid(err error) error {
	var f *exit.Error
	if errors.As(err, &f) && (f.Code == exit.Usage || f.Code == exit.Refused) {
		return fail(exitUnavailable, "%v", f.Err)
	}
	return err
}

func policyPath(vhost, name string) string {
	return "policies/" + url.PathEscape(vhost) + "/" + url.PathEscape(name)
}

func setPolicy(ctx context.Context, x *ctl, args []string) error {
	priority := cmp.Or(x.options["priority"], "0")
	x.say("Setting policy %q for pattern %q to \"%s\" with priority %q for vhost %q ...", args[0], args[1], args[2], priority, x.vhost())
	if !json.Valid([]byte(args[2])) {
		return fail(exitUnavailable, "JSON decoding error. Reason: the definition is not JSON")
	}
	n, err := strconv.Atoi(priority)
	if err != nil {
		return fail(exitUsage, "Invalid options for this command:\n\n--priority: %s", priority)
	}
	err = x.put(ctx, policyPath(x.vhost(), args[0]), map[string]any{
		"pattern": args[1], "definition": json.RawMessage(args[2]), "priority": n, "apply-to": cmp.Or(x.options["apply-to"], "all"),
	})
	if exit.IsNotFound(err) {
		return fail(exitUnavailable, "Virtual host %s does not exist", x.vhost())
	}
	return asInvalid(err)
}

func clearPolicy(ctx context.Context, x *ctl, args []string) error {
	x.say("Clearing policy %q on vhost %q ...", args[0], x.vhost())
	err := x.remove(ctx, policyPath(x.vhost(), args[0]))
	if exit.IsNotFound(err) {
		return fail(exitUnavailable, "Parameter does not exist")
	}
	return err
}

func addVhost(ctx context.Context, x *ctl, args []string) error {
	x.say("Adding vhost %q ...", args[0])
	if there, err := x.api.Has(ctx, api.VhostPath(args[0])); err != nil || there { // An existing vhost is left unchanged.
		return err
	}
	body := map[string]any{}
	for _, option := range []string{"description", "tags"} {
		if value, given := x.options[option]; given {
			body[option] = value
		}
	}
	if kind := x.options["default-queue-type"]; kind != "" {
		body["default_queue_type"] = kind
	}
	return asInvalid(x.put(ctx, api.VhostPath(args[0]), body))
}

// noVhost returns the error for a missing vhost. As in RabbitMQ, it is printed without "Error:".
func noVhost(name string) error {
	return &ctlError{exitBadData, fmt.Sprintf("Virtual host '%s' does not exist", name), true}
}

func deleteVhost(ctx context.Context, x *ctl, args []string) error {
	x.say("Deleting vhost %q ...", args[0])
	err := x.remove(ctx, api.VhostPath(args[0]))
	if exit.IsNotFound(err) {
		return noVhost(args[0])
	}
	return asInvalid(err)
}

func (x *ctl) checkFormat() error {
	if format := cmp.Or(x.options["format"], "json"); !strings.EqualFold(format, "json") {
		return fail(exitUsage, "Formatter should be one of json: %s", format)
	}
	return nil
}

func exportDefinitions(ctx context.Context, x *ctl, args []string) error {
	if err := x.checkFormat(); err != nil {
		return err
	}
	if args[0] != "-" {
		x.say("Exporting definitions in JSON to a file at \"%s\" ...", args[0])
	}
	var raw json.RawMessage
	if err := x.api.Get(ctx, "definitions", &raw); err != nil {
		return err
	}
	write := func(w io.Writer) error {
		_, err := w.Write(raw)
		return err
	}
	if args[0] == "-" {
		return write(x.out)
	}
	return files.WriteAtomically(args[0], write)
}

func importDefinitions(ctx context.Context, x *ctl, args []string) error {
	if err := x.checkFormat(); err != nil {
		return err
	}
	path := append(args, "-")[0]
	var text []byte
	var err error
	if path == "-" {
		x.say("Importing definitions in JSON from standard input ...")
		text, err = files.Await(ctx, func() ([]byte, error) { return io.ReadAll(x.in) })
	} else {
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return fail(exitBadData, "File %s does not exist", path)
		}
		x.say("Importing definitions in JSON from a file at \"%s\" ...", path)
		text, err = os.ReadFile(path)
	}
	if err != nil {
		return err
	}
	if err := asInvalid(x.api.DoRaw(ctx, http.MethodPost, "definitions", bytes.NewReader(text), nil)); err != nil {
		return err
	}
	x.say("Successfully started definition import. The import is complete.")
	return nil
}
