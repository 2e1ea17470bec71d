package rabbitmqctl

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var userCommands = []command{
	{"add_user", "<username> <password>", "creates a user", 1, 2, 0, connected, addUser},
	{"change_password", "<username> <password>", "changes a user's password", 1, 2, 0, connected, changePassword},
	{"clear_password", "<username>", "removes a user's password, which disables password login", 1, 1, 0, connected, clearPassword},
	{"authenticate_user", "<username> <password>", "checks a password", 1, 2, 0, connected, authenticate},
	{"delete_user", "<username>", "deletes a user", 1, 1, 0, connected, deleteUser},
	{"list_users", "[--no-table-headers]", "lists users", 0, 0, 0, connected, listUsers},
	{"set_user_tags", "<username> <tag> [...]", "replaces a user's tags", 1, -1, 0, connected, setTags},
	{"hash_password", "<password>", "hashes a password for a definitions file", 0, 1, 0, unconnected, hashPassword},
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
	return ifNotFound(err, exitNoUser, "User %q does not exist", name)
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
	var u apitypes.User
	if err := x.api.Get(ctx, api.UserPath(args[0]), &u); err != nil {
		return noUser(args[0], err)
	}
	return x.put(ctx, api.UserPath(args[0]), userBody{&password, u.Tags})
}

func clearPassword(ctx context.Context, x *ctl, args []string) error {
	x.say("Clearing password for user %q ...", args[0])
	var u apitypes.User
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
	switch right, err := x.checkPassword(ctx, args[0], password); {
	case err != nil:
		return err
	case !right:
		return fail(exitBadData, "failed to authenticate user %q", args[0])
	}
	return x.message("Success")
}

// checkPassword reports whether the broker accepts a user's password.
func (x *ctl) checkPassword(ctx context.Context, user, password string) (bool, error) {
	answer, err := x.api.As(user, password).Send(ctx, http.MethodGet, "whoami", nil, 0)
	if err != nil {
		return false, err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	refusal := api.ReadError(answer, text)
	if answer.StatusCode == http.StatusTooManyRequests || answer.StatusCode >= http.StatusInternalServerError {
		return false, fail(exitUnavailable, "can't check the password: %s", refusal.Reason)
	}
	// not_authorised means that the password is right, but the user lacks a tag for the API.
	return answer.StatusCode == http.StatusOK || refusal.Error == "not_authorised", err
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

func listUsers(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing users ...")
	return x.list(ctx, "users", []column{{"user", "name"}, {"tags", "tags"}})
}

func hashPassword(_ context.Context, x *ctl, args []string) error {
	password, err := readPassword(x, append([]string{""}, args...))
	if err != nil {
		return err
	}
	salt := make([]byte, 4)
	_, _ = rand.Read(salt) // Read never fails.
	sum := sha256.Sum256(append(slices.Clone(salt), password...))
	return x.value(base64.StdEncoding.EncodeToString(append(salt, sum[:]...)))
}
