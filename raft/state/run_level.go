package state

// RunLevel is the level from which the leader carries out deploys (DeployRun), and updates probe the sites of their new
// tasks (LabelProbe).
const RunLevel = 5

// LabelProbe, "true" or "false", determines whether a new task of an update has to answer a request to each of its
// service's sites before it counts as running. It needs RunLevel.
const LabelProbe = "meshswarm.update.probe"

// Probes reports whether a service's labels ask for probes. A service without LabelProbe gets none.
func Probes(labels map[string]string) bool { return labels[LabelProbe] == "true" }
