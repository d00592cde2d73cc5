package state

import (
	"slices"

	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/label"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Labels has one row for each label of meshswarm. A key is spelled out here if its constant is in a package that this
// one does not import. Every command initializes the table, so a row must not compile or parse anything.
var Labels = slices.Concat(serviceLabels, otherLabels, internalLabels)

// otherLabels are those that users set on other objects than services.
var otherLabels = label.Table{
	{
		Key: LabelAddresses, On: label.Network, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Allowed, Viewer: label.Hidden,
	},
	{
		Key: "meshswarm.shared-with", On: label.Network | label.Secret | label.Config, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: "meshswarm.accept-loss", On: label.Request, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Refused, Viewer: label.Hidden,
	},

	// Nodes.
	{
		Key: LabelWebAddress, On: label.Node, Needs: feature.Base,
		Syntax: label.Parsed(ParseWebAddresses), Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelWebKeys, On: label.Node, Needs: feature.Base,
		Syntax: label.Boolean, Deployer: label.Refused, Viewer: label.Shown,
	},
	{
		Key: LabelReboot, On: label.Node, Internal: true, Needs: feature.Base,
		Syntax: label.Parsed(ParseReboot), Deployer: label.Refused, Viewer: label.Hidden,
	},

	// The swarm.
	{
		Key: LabelSwarmName, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelMetrics, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelWebHTTPPort, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.ReadOnly, Viewer: label.Hidden,
	},
	{
		Key: LabelWebHTTPSPort, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.ReadOnly, Viewer: label.Hidden,
	},
	{
		Key: LabelWebProxyProtocolFrom, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelWebTrustedProxies, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelACMEDirectory, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelACMERoots, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelACMEBinding, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelACMEEmail, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: LabelDNSProvider, On: label.Swarm, Needs: feature.Base,
		Syntax: label.Together, Deployer: label.ReadOnly, Viewer: label.Hidden,
	},
}

// internalLabels are those that meshswarm writes on other objects than services.
var internalLabels = label.Table{
	// A deploy writes these, also for a deployer.
	{
		Key: LabelVersionOf, On: label.Secret | label.Config, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Allowed, Viewer: label.Shown,
	},
	{
		Key: LabelProjectPath, On: label.Secret | label.Volume, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Allowed, Viewer: label.Hidden,
	},
	{
		Key: LabelSeeded, On: label.Volume, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Allowed, Viewer: label.Hidden,
	},
	{
		Key: "meshswarm-stack.files-image", On: label.Secret, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Allowed, Viewer: label.Hidden,
	},
	{
		Key: "meshswarm-stack.bound-files", On: label.Container, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Allowed, Viewer: label.Hidden,
	},

	// Managers.
	{
		Key: LabelHook, On: label.Task | label.Container, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Refused, Viewer: label.Shown,
	},
	{
		Key: LabelStackState, On: label.Answer, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Refused, Viewer: label.Shown,
	},
	private(reason.Label, label.Answer), // package allowlist gives viewers its public parts
	private(LabelGeneration, label.Swarm),
	private(LabelRestored, label.Swarm),
	private("meshswarm.lost-changes", label.Swarm),
	private("meshswarm.egress.public-only", label.Assignment),
	private("meshswarm.egress.on-hold", label.Assignment),

	// Nodes and their engines.
	private(LabelSwarm, label.Container|label.Volume),
	private(LabelNode, label.Container|label.Volume),
	private(LabelTask, label.Container|label.Volume),
	private(LabelSandbox, label.Container),
	private(LabelAttached, label.Container),
	private(LabelLasting, label.Container),
	private("meshswarm.binds", label.Container),
	private("meshswarm.health-times", label.Container),
	private("meshswarm.log", label.Container),
	private("meshswarm.copier", label.Container),
	private(LabelHost, label.Volume),
	private(LabelService, label.Volume),
	private(LabelSlot, label.Volume),
	private(LabelFilled, label.Volume),
	private(LabelVolumeID, label.Volume),
	private(LabelRestoredFrom, label.Volume),
	private(LabelForkOf, label.Volume),
	private("meshswarm.kept-at", label.Volume),
	private("meshswarm.copy", label.Volume),
	private("meshswarm.seed-version", label.Volume),
	private("meshswarm.path", label.SnapshotVolume),
	private("meshswarm.path.file", label.SnapshotVolume),
	private("meshswarm-stack.files-of", label.Image),
	private("meshswarm.image", label.Image),
	{
		Key: "meshswarm.seed.", Suffix: "VOLUME", On: label.Container, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Refused, Viewer: label.Hidden,
	},
	{
		Key: "meshswarm.damaged.", Suffix: "FILE", On: label.Engine, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Refused, Viewer: label.Hidden,
	},
}

// private returns the row of a label that only meshswarm writes, and that neither deployers nor viewers need.
func private(key string, on label.Objects) label.Row {
	return label.Row{
		Key: key, On: on, Internal: true, Needs: feature.Base,
		Syntax: label.Any, Deployer: label.Refused, Viewer: label.Hidden,
	}
}
