package api

import (
	"fmt"
	"slices"
	"strings"
)

// The commands that viewers and deployers may run, among those that count as changing something. The managers decide
// what a user may do. These lists only let a command fail early, and the dashboard hide its buttons.
var (
	viewersCommands   = []string{"exec", "service exec", "stack history"}
	deployersCommands = append(strings.Split("deploy,run,scale,build,image build,image tag,login,"+
		"stack deploy,stack rm,stack rollback,stack start,stack stop,"+
		"service create,service restart,service rm,service rollback,service run,service scale,service update,"+
		"network create,network rm,secret create,secret rm,config create,config rm", ","), viewersCommands...)
)

// SaveCommand returns the command line with which a user saves a directory of a running task. cp is for admins.
func SaveCommand(service, dir string, isDeployer bool) string {
	if isDeployer {
		return fmt.Sprintf("meshswarm exec %s tar -cC %s . > files.tar", service, dir)
	}
	return fmt.Sprintf("meshswarm cp %s:%s .", service, dir)
}

// MayRun reports whether a role allows a command that counts as changing something, such as "service scale".
func MayRun(role, command string) bool {
	switch role {
	case RoleViewer:
		return slices.Contains(viewersCommands, command)
	case RoleDeployer:
		return slices.Contains(deployersCommands, command)
	}
	return role == RoleAdmin
}
