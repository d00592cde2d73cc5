package ownapi

import (
	"slices"
	"strings"
)

// The commands that viewers and deployers may run, among those that count as changing something. The managers decide
// what a user may do. These lists only let a command fail early, and the dashboard hide its buttons.
var (
	viewersCommands   = []string{"exec", "service exec", "stack history"}
	deployersCommands = append(strings.Split("deploy,run,scale,build,image build,image tag,"+
		"stack deploy,stack rm,stack rollback,stack start,stack stop,"+
		"service create,service restart,service rm,service rollback,service run,service scale,service update,"+
		"network create,network rm,secret create,secret rm,config create,config rm", ","), viewersCommands...)
)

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
