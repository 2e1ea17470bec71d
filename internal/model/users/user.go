package users

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// User is someone who can log in.
type User struct {
	Name string
	// PasswordHash is a salt, followed by the hash of salt and password. RabbitMQ's definitions files
	// store this value in base64. The field is empty if the user can't log in with a password.
	PasswordHash []byte
	Hashing      Hashing
	Tags         []string
}

// Administrator is the tag of users who may manage users, permissions, vhosts and the
// cluster.
const Administrator = "administrator"

// HasTag reports whether the user has a tag ("administrator", "monitoring", …).
func (u *User) HasTag(tag string) bool { return slices.Contains(u.Tags, tag) }

// Manages reports whether the user can log in and manage users.
func (u *User) Manages() bool { return u.HasTag(Administrator) && len(u.PasswordHash) > 0 }

// ManagersFirst is a sort order for creating several users. It puts administrators first, because demoting an old
// administrator is refused until a new one exists.
func ManagersFirst(a, b User) int {
	switch {
	case a.Manages() == b.Manages():
		return 0
	case a.Manages():
		return -1
	}
	return 1
}

// CheckUser returns why a new user is invalid, or "".
func CheckUser(u *User) string {
	if problem := CheckUserName(u.Name); problem != "" {
		return problem
	}
	if problem := objects.CheckTexts(u.Name, u.Tags...); problem != "" {
		return problem
	}
	if !u.Hashing.isHash(u.PasswordHash) {
		return fmt.Sprintf("password_hash: %d bytes is not a valid length for a salted hash", len(u.PasswordHash))
	}
	return ""
}
