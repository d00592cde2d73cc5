package access

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"time"

	"github.com/meshswarm/meshswarm/raft/state"
)

// The routes that list users and give one access.
const (
	PathList   = "/meshswarm/access"
	PathCreate = PathList + "/create"
)

// Defaults and limits of a Request.
const (
	DefaultPort     = 2378
	DefaultValidity = 365 * 24 * time.Hour
	MinValidity     = time.Minute
	MaxValidity     = 10 * DefaultValidity
	MaxHosts        = 9
)

// Request asks for access for one person.
type Request struct {
	Rights
	// CSR is the request of NewKey. The key stays with the client.
	CSR      string        `json:"CSR"`
	Validity time.Duration `json:"Validity"`
	// Port is where managers serve people. 0 is the present one, or DefaultPort for the first person.
	Port uint16 `json:"Port,omitempty"`
	// Hosts are names and IP addresses that the managers' certificates need besides their own.
	Hosts []string `json:"Hosts,omitempty"`
}

// Grant is what a File needs besides the key.
type Grant struct {
	Person state.Person `json:"Person"`
	// CA and Cert are PEM.
	CA       string    `json:"CA"`
	Cert     string    `json:"Cert"`
	Port     uint16    `json:"Port"`
	Managers []Manager `json:"Managers"`
}

// List has everybody who has access, in the order in which they got it. Managers is empty if nobody has.
type List struct {
	People   []state.Person `json:"People"`
	Managers []Manager      `json:"Managers"`
}

var (
	personName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.@+-]*$`)
	hostName   = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_-]*(\.[a-zA-Z0-9_-]+)*$`)
)

const maxName, maxHost = 64, 253

func validHost(host string) bool { return len(host) <= maxHost && hostName.MatchString(host) }

// Check returns what is wrong with the request, apart from its CSR.
func (r *Request) Check() error {
	switch {
	case len(r.Name) > maxName || !personName.MatchString(r.Name):
		return fmt.Errorf("invalid name %.80q: write up to %d letters, digits and _.@+-, first a letter or digit",
			r.Name, maxName)
	case r.Role != Admin && r.Role != Viewer:
		return fmt.Errorf("invalid role %.80q: write %s or %s", r.Role, Viewer, Admin)
	case r.Validity < MinValidity || r.Validity > MaxValidity:
		return errors.New("access lasts from a minute to ten years: write a time such as 8h or 720h")
	case len(r.Hosts) > MaxHosts:
		return fmt.Errorf("at most %d addresses are possible", MaxHosts)
	}
	for _, host := range r.Hosts {
		if net.ParseIP(host) == nil && !validHost(host) {
			return fmt.Errorf("invalid address %.80q: write a host name or an IP address", host)
		}
	}
	return nil
}

// RightsOf returns what a person may do.
func RightsOf(p *state.Person) Rights {
	admin := p.Role == Admin
	return Rights{Name: p.Name, Role: p.Role, Logs: admin || p.Logs, Exec: admin || p.Exec}
}

// The roles of people.
const (
	// Admin may do what the account of a manager may do.
	Admin = "admin"
	// Viewer may read the fields that viewer.go lists.
	Viewer = "viewer"
)

// PathSelf is the route that answers with the caller's Rights.
const PathSelf = "/meshswarm/access/self"

// Rights are who a caller is, and what it may do. An admin always has Logs and Exec.
type Rights struct {
	Name string `json:"Name"`
	Role string `json:"Role"`
	// Logs allows reading the logs of tasks, and Exec running commands in them.
	Logs bool `json:"Logs"`
	Exec bool `json:"Exec"`
}
