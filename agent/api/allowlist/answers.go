package allowlist

// The lists for the answers of the API. Each also fits an array of such objects.
const (
	Version        List = versionFields
	Info           List = infoFields
	Swarm          List = swarmFields
	Event          List = eventFields
	Node           List = nodeFields
	Service        List = serviceFields
	Task           List = taskFields
	Content        List = contentFields // a secret or a config
	Network        List = networkFields
	Volume         List = volumeFields
	Volumes        List = volumesFields
	DockerVolumes  List = `Volumes{` + volumeFields + `} Warnings:f` // the warnings are the engine's
	Explanation    List = explainFields
	Runs           List = runsFields
	Site           List = siteFields
	SiteAuthority  List = `Cert`
	Deploy         List = deployFields
	Stats          List = statsFields
	ServiceHistory List = `Now{ID Restarts` + usageFields + `}` + historyFields
	NodeHistory    List = `Now{` + nodeStats + `}` + historyFields
	ContainerStats List = containerStats
	Exec           List = `ID Running ExitCode`
	Machine        List = `Hostname NoLeader`
	Rights         List = `Name Role Logs Exec Expires Scope{Stacks Domains}`
	Webhook        List = webhookFields
	Peer           List = `ID Hostname Addr Relay RTT Direct Avoided NAT OwnNAT Pings Lost MTU Down Took Err:f`
)

// Egress is only for users who may read logs, because tasks choose the names in it.
const Egress List = `List PublicOnly OnHold Refused{Host Addr Private Port Protocol Count Last Entry} Unanswered
	Machine{Protocol Port StillOpen}`

// The lists for what commands print as JSON.
const (
	// DeployRow is a row of `stack history`.
	DeployRow List = `Number Time User Outcome Images Notes:t Changes Commit =Reasons`
	// Finding is one of `doctor`, which looks at machines, and never at services.
	Finding List = `Node Check State Found Fix`
)

// The fields of each kind of object. List explains the form.
const (
	metaFields    = `ID Version{Index} CreatedAt UpdatedAt `
	portFields    = `Name Protocol TargetPort PublishedPort PublishMode`
	ipamFields    = `Driver{Name} Configs{Subnet Range Gateway}`
	updateFields  = `Parallelism Delay FailureAction Monitor MaxFailureRatio Order`
	progress      = `State StartedAt CompletedAt Message:t`
	endpointSpec  = `Mode Ports{` + portFields + `}`
	contentFields = metaFields + `Spec{Name Labels:l}`

	taskSpecFields = `Runtime ForceUpdate Networks{Target Aliases}
		ContainerSpec{Image TTY ReadOnly Init StopSignal StopGracePeriod Labels:l Mounts{Type Source:n Target ReadOnly}
			Healthcheck{Interval Timeout StartPeriod StartInterval Retries}
			Secrets{SecretID SecretName File{Name}} Configs{ConfigID ConfigName File{Name}}}
		Resources{Limits{NanoCPUs MemoryBytes Pids} Reservations{NanoCPUs MemoryBytes}}
		RestartPolicy{Condition Delay MaxAttempts Window} Placement{MaxReplicas Platforms{Architecture OS}}`

	serviceFields = metaFields + `=Spec.Labels
		Spec{Name Labels:l TaskTemplate{` + taskSpecFields + `} EndpointSpec{` + endpointSpec + `}
			Mode{Replicated{Replicas} Global{} ReplicatedJob{MaxConcurrent TotalCompletions} GlobalJob{}}
			UpdateConfig{` + updateFields + `} RollbackConfig{` + updateFields + `}}
		PreviousSpec{TaskTemplate{ContainerSpec{Image}} Mode{Replicated{Replicas}}}
		Endpoint{Spec{` + endpointSpec + `} Ports{` + portFields + `} VirtualIPs{NetworkID Addr}}
		UpdateStatus{` + progress + `} ServiceStatus{RunningTasks DesiredTasks CompletedTasks}
		JobStatus{JobIteration{Index} LastExecution}`

	taskFields = metaFields + `=Labels Name Labels:l ServiceID Slot NodeID DesiredState JobIteration{Index}
		Spec{` + taskSpecFields + `}
		Status{Timestamp State Message:t Err:t ContainerStatus{ContainerID ExitCode}
			PortStatus{Ports{` + portFields + `}}}
		NetworksAttachments{Addresses Network{ID Spec{Name Labels:l Ingress Internal Attachable Scope}
			DriverState{Name} IPAMOptions{` + ipamFields + `}}}`

	nodeFields = metaFields + `Spec{Name Labels:l Role Availability} Status{State Message:t Addr}
		Description{Hostname Platform{Architecture OS} Resources{NanoCPUs MemoryBytes}
			Engine{EngineVersion Plugins{Type Name} Labels{}}} =Description.Engine.Labels
		ManagerStatus{Leader Reachability Addr}`

	networkFields = `Name Id Created Scope Driver EnableIPv4 EnableIPv6 Internal Attachable Ingress Labels:l
		IPAM{Driver Config{Subnet IPRange Gateway}} Peers{Name IP}`

	changeFields = `ID Kind From To Phase Done ByHand Final Snapshot Started Since Taken Until Lost
		LeaseEnds Source Bytes Total Err:t`
	setFields = `ID CreatedAt Volumes Users{Service Slot} Holder Epoch Arriving Keepers Problem:t OutsideEnded
		StoreLosses RehearsalFailed
		Policy{Copies Every Pause Failover MaxAge FixedMaxAge AutoEvery AutoPause WAL Outside OutsideEvery}
		Status{Size Stored Pause Err:t OverBudget Fenced Final Stopping Every WAL NoWAL:t}
		Requests{Service Since Snapshot Err:t} InPlace HolderName BackupOnly Recovered Migration{Service Ended}
		Change{` + changeFields + `} Last{` + changeFields + `}
		Copies{Node Snapshot SameAs Taken StoreLosses Sent Err:t Following WAL Gaps GapFrom GapTo}
		Former{Node Volumes Fork Err:t} Forks{Node Volume Time} Faults{Node Err:t}
		Contacts{Node Restart Orderly Heard} =Reasons`

	volumeFields = `Name Driver Scope CreatedAt Labels:l UsedBy NodeID Node Away Discarded Set{` + setFields + `}
		UsageData{Size RefCount}
		ClusterVolume{` + metaFields + `Spec{Group Availability AccessMode{Scope Sharing}} Info{CapacityBytes}
			PublishStatus{NodeID State}}`
	volumesFields = `Volumes{` + volumeFields + `} Warnings:t =Reasons`

	infoFields = `ID Name ServerVersion OperatingSystem OSType Architecture KernelVersion NCPU MemTotal SystemTime
		Driver LoggingDriver CgroupDriver CgroupVersion DefaultRuntime =Reasons
		Swarm{NodeID NodeAddr LocalNodeState ControlAvailable Error:t Nodes Managers RemoteManagers{NodeID Addr}
			Cluster{` + swarmFields + `}}`

	swarmFields = metaFields + `RootRotationInProgress DefaultAddrPool SubnetSize DataPathPort Spec{Name
		Orchestration{TaskHistoryRetentionLimit} Dispatcher{HeartbeatPeriod} CAConfig{NodeCertExpiry}
		Raft{SnapshotInterval KeepOldSnapshots ElectionTick HeartbeatTick} EncryptionConfig{AutoLockManagers}}`

	versionFields = `Platform{Name} Version ApiVersion MinAPIVersion GoVersion Os Arch
		Components{Name Version Details{ApiVersion MinAPIVersion GoVersion Os Arch}}`

	eventFields = `Type Action scope time timeNano Actor{ID Attributes{name image.old image.new replicas.old
		replicas.new updatestate.old updatestate.new availability.old availability.new role.old role.new state.old
		state.new exitCode meshswarm.task com.docker.stack.namespace com.docker.swarm.node.id
		com.docker.swarm.service.id com.docker.swarm.service.name com.docker.swarm.task.id com.docker.swarm.task.name}}`

	explainFields = `ServiceID Service Mode Wanted Running Completed SpecVersion Summary:t Update{` + progress + `}
		Rebalance{Requested Tasks} Tasks{ID Slot NodeID Node State DesiredState Crashes Reason:t Next} =Reasons
		Nodes{ID Hostname Order Fits Filters{Filter OK Detail:t} Failures ServiceTasks Tasks HeldUntil Volumes}`

	runFields  = `{Iteration Due Started Ended Error:t ExitCode =Reasons}`
	runsFields = `*{Schedule Next Skipped Overlap Current` + runFields + ` Last` + runFields + `}`
	siteFields = `Route Host URL ServiceID Service Port Redirect Source Issuer Expires State Problem:t Retry ClosedOn
		Addresses DNSProblem:t AuthProblem:t TaskProblem:t Status MaxBody Rate Wildcard Guards{*}
		ForTasks OpenProblem:t =Reasons`

	deployFields = `Stack Number CreatedAt User Commit Restores Found Applied Outcome Safe
		Run{Phase Began Previous Undone Changes{Name} Stayed{Name} Protected}
		Services{Once Spec{Name TaskTemplate{` + taskSpecFields + `}}}`

	// A webhook's Failure never quotes its address or its receiver.
	webhookFields = `Name Type Grace Ping Created Problems Failure`

	tcpFields   = ` Connections Refusals Retransmissions RTT `
	usageFields = ` CPU Memory DiskRead DiskWrite BytesIn BytesOut` + tcpFields
	nodeStats   = `ID Reporting CPU Cores Memory MemoryTotal DiskFree ClockAhead NoBoot EngineError:f Ways{*}
		Disks{Path:f Free Size FreeInodes Inodes ReadOnly} RefusedBalancer ShutdownRisk StopSeconds
		Tasks{` + usageFields + `}
		LogsNotKept TrafficBudget{Size Used Refusals Refusing} Shortages{Service Cause Count}
		Pace{Starved RaftWrite Elections} MachinePorts{Service Protocol Port StillOpen}`
	statsFields = `Time Interval Nodes{` + nodeStats + `} Services{ID Restarts` + usageFields + `}
		Volumes{Name Service Nodes Single Used Waits ReadOnly} VolumeSets{` + setFields + `}
		Backups{Last Err:t =Reasons} BackupGaps{Cause Name:r Service Node Target Size Pending Err:t =Reasons}
		Rollbacks{*:t} =Reasons StopFirst Restored StoresWritable OnHold
		Verification{Every Due Last Passed Took Age Err:t Remedy:t Unstarted:t =Reasons}
		FailedDeploys{Stack Number Service Undone Stayed CanRollBack} OlderDefaults{*}
		Sleepers{*{Phase Woken Cause KeptAwakeBy LosesFiles}}
		Webhooks{` + webhookFields + `} FailingDisks{*:f} MetricsError:f
		Sites{Route ServiceID URL Requests Errors Latency Abandoned HungTask Cause OneClient FailsProbe NeedsTask
			GatewayErrors{Count Age Cause OneClient} WithoutTask{Count Age Cause OneClient} Limited LimitsProxy}
		ClosedWebPorts{NodeID Port Error:f Privileged}
		ExpiringUsers{Name Expires Brief} Discards{NodeID Name Err:f}
		LostChanges{Count Uncertain Since Repaired}
		Overlaps{Network Ingress Subnet Node Route Hidden}
		Traffic{From To Sent Received` + tcpFields + `}
		OpenSites{` + siteFields + `} OpenPorts{ServiceID Service Problem}
		TroubledSites{` + siteFields + `} TroubledRecords{*{Zone Addresses Problem:t Command:t Unused =Reasons}}
		LoneImages{Image NodeID Error:t =Reasons} RefusedLogins{ServiceID Error:f}`
	historyFields = ` Tasks{ID NodeID Slot` + usageFields + `} History{Times Restarts` + usageFields + `}`

	cpuFields      = `cpu_usage{total_usage percpu_usage} system_cpu_usage online_cpus`
	containerStats = `read preread pids_stats{current limit}
		cpu_stats{` + cpuFields + `} precpu_stats{` + cpuFields + `}
		memory_stats{usage limit stats{*}} blkio_stats{io_service_bytes_recursive{op value}} networks{*{*}}`
)
