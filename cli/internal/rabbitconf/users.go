package rabbitconf

import (
	"cmp"
	"slices"
	"strings"
)

// deferSeed saves a setting about the first user or vhost. addUser translates all saved settings.
func deferSeed(t *translator, s Setting) { t.seed = append(t.seed, s) }

// remoteGuest returns a handler for a setting. If the setting has the given value, the handler
// allows the user guest to log in from other hosts.
func remoteGuest(value string) func(*translator, Setting) {
	return func(t *translator, s Setting) {
		if s.Value == value && !t.has("remote-guest") {
			t.set("remote-guest", "true", s, "")
		}
	}
}

// nearbyGuest handles the default of the image that replaces RabbitMQ's. A user's own loopback_users win over it.
func nearbyGuest(t *translator, s Setting) {
	switch value, problem := boolean(s.Value); {
	case problem != "":
		t.warn(s, problem)
	case t.values["loopback_users.guest"] == "" && t.values["loopback_users"] != "none":
		t.set("nearby-guest", value, s, "")
	}
}

// loopbackUser handles another user than guest in loopback_users. As in RabbitMQ, only the value true restricts
// the user, and "loopback_users = none" lifts all restrictions.
func loopbackUser(t *translator, s Setting) {
	if s.Value == "true" && t.values["loopback_users"] != "none" {
		t.leaveRisky(s, true, "every user but guest can log in from other machines: remove the setting, and give that user a strong password")
	}
}

// addUser translates the settings about the first user and vhost.
func (t *translator) addUser() {
	if t.has("load-definitions") {
		t.set("no-guest", "true", Setting{}, "as in RabbitMQ, the definitions replace the default user")
		for _, s := range t.seed {
			t.warn(s, "as in RabbitMQ, this is ignored when definitions are loaded: put the user and vhost into the definitions, or set MIRRORMQ_ADMIN_USER and MIRRORMQ_ADMIN_PASSWORD")
		}
		return
	}
	var user, password, tagged Setting
	var tags []string
	for _, s := range t.seed {
		switch kind, name, _ := strings.Cut(s.Key, "."); kind {
		case "default_user":
			user = s
		case "default_pass":
			password = s
		case "default_vhost":
			t.set("default-vhost", s.Value, s, "")
		case "default_permissions":
			t.set("default-"+name, cmp.Or(s.Value, "^$"), s, "") // An empty flag would allow everything.
		case "default_user_tags":
			tagged = s
			if s.Value == "true" {
				tags = append(tags, name)
			}
		}
	}
	switch { // As in RabbitMQ, the listed tags replace the default tag.
	case tagged.Key == "", slices.Equal(tags, []string{"administrator"}):
	case cmp.Or(user.Value, "guest") == "guest" && !slices.Contains(tags, "administrator"):
		t.leaveRisky(tagged, t.given["admin-user"] == "", "guest stays an administrator: choose another name in default_user")
	default:
		t.set("default-tags", cmp.Or(strings.Join(tags, ","), "-"), tagged, "")
	}
	t.addLogin(user, password)
	if t.installation != nil && !t.has("default-vhost") && t.given["admin-user"] == "" {
		t.set("default-vhost", "/", Setting{}, "as in RabbitMQ, only the first start creates a user")
	}
}

// addLogin translates default_user and default_pass. A setting is zero if it is absent.
func (t *translator) addLogin(user, password Setting) {
	const useFile = "write it into a file, and name it with admin-password-file"
	isGuest := cmp.Or(user.Value, "guest") == "guest"
	switch {
	case !isGuest && t.given["admin-password-file"]+t.given["admin-password"] != "":
		t.set("admin-user", user.Value, user, "")
	case password.isEncrypted():
		t.leaveRisky(password, t.given["admin-user"] == "", "the administrator guest keeps the password guest; the password is encrypted: "+useFile)
	case password.Key != "" && password.Value == "":
		t.leaveRisky(password, t.given["admin-user"] == "", "the administrator guest keeps the password guest; the password is empty")
	case isGuest:
		if cmp.Or(password.Value, "guest") != "guest" {
			t.set("guest-password", password.Value, password, "")
		}
	case password.Key != "":
		t.set("admin-user", user.Value, user, "")
		t.set("admin-password", password.Value, password, "better in a file: admin-password-file")
	case t.installation == nil: // The password may be in an environment variable.
		t.warn(user, "there is no password: "+useFile)
	default:
		t.set("admin-user", user.Value, user, "")
		t.set("admin-password", "guest", Setting{}, "RabbitMQ's default")
		t.warn(user, "there is no default_pass, so this user gets RabbitMQ's default password")
	}
}
