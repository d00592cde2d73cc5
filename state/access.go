package state

import "time"

// Access lists the users, who may use the swarm from other machines (docs/guides/access.md). It exists from level 2 on,
// while there is a user.
type Access struct {
	// Cert and Key are the authority for users, PEM. It has nothing in common with the nodes' CA. Key never leaves the
	// managers' encrypted storage.
	Cert []byte `json:"Cert"`
	Key  []byte `json:"Key"`
	// Port is the TCP port on which each manager serves users.
	Port  uint16 `json:"Port"`
	Users []User `json:"People"`
}

// MaxUsers limits Access.Users.
const MaxUsers = 200

// User is a user, who holds one certificate of the authority for users.
type User struct {
	Name string `json:"Name"`
	// Role is "admin", "viewer" or "deployer". Any other role has no rights.
	Role string `json:"Role"`
	// Scope is set for a deployer.
	Scope *Scope `json:"Scope,omitempty"`
	// CreatedBy names the admin who added this user. It is empty for users from before 0.5.
	CreatedBy string `json:"CreatedBy,omitempty"`
	// Logs and Exec allow a viewer to read the logs of tasks, and to run commands in them.
	Logs bool `json:"Logs,omitempty"`
	Exec bool `json:"Exec,omitempty"`
	// Fingerprint is the SHA-256 of the certificate, in hexadecimal.
	Fingerprint string    `json:"Fingerprint"`
	Created     time.Time `json:"Created"`
	Expires     time.Time `json:"Expires"`
	// Hosts are names and addresses under which this user reaches managers, besides their own.
	Hosts []string `json:"Hosts,omitempty"`
}

// Access returns who has access, nil if nobody has.
func (v View) Access() *Access {
	if c := v.Cluster(); c != nil {
		return c.Access
	}
	return nil
}

// Holder returns the user whose certificate has a fingerprint, nil if there is none. a may be nil.
func (a *Access) Holder(fingerprint string) *User {
	if a == nil {
		return nil
	}
	for i := range a.Users {
		if a.Users[i].Fingerprint == fingerprint {
			return &a.Users[i]
		}
	}
	return nil
}
