// All words of the page. Those that describe problems, plans and errors come from the command line's own code.

const n = (count, word) => `${count.toLocaleString('en')} ${word}${count === 1 ? '' : 's'}`;
const list = (names) =>
  (names.length > 8 ? `${names.slice(0, 8).join(', ')} and ${names.length - 8} more` : names.join(', '));
const data = (node) => (node.Data ?? []).map((text) => ` The ${text}.`).join('');
const pace = (s) =>
  `${s.Parallelism ? `${s.Parallelism} at a time` : 'all at once'}, ` +
  ({
    'start-first': 'each new one starting before the old one stops',
    auto: 'each new one starting before the old one stops, unless they have volumes',
  }[s.Order] ?? 'each stopping before its replacement starts');

export const t = {
  section: {
    overview: 'Overview', stacks: 'Stacks', services: 'Services', tasks: 'Tasks', nodes: 'Nodes', networks: 'Networks',
    volumes: 'Volumes', secrets: 'Secrets', configs: 'Configs', webhooks: 'Webhooks', events: 'Events',
  },
  frame: {
    skip: 'Skip to the content', navigation: 'Sections', nowhere: 'There is no such page',
    broken: 'This view cannot be shown', removed: 'It is not in the swarm, or has been removed',
    theme: { system: 'Theme: system', dark: 'Theme: dark', light: 'Theme: light' },
  },
  locked: {
    title: 'This page needs a new link',
    why: 'A link opens the dashboard once, in one tab. A new tab, or a restart of the command, needs a new link.',
    how: 'Press Enter in the terminal where meshswarm dashboard runs, and open the link that it prints.',
  },
  link: {
    live: (manager) => `Live from ${manager}`, as: (name, role) => `${name}, ${role}`,
    changed: (now) => `Now connected to ${now}.`, left: (before) => `The connection to ${before} was lost.`,
    connecting: 'Connecting…', leaderless: 'No leader', lost: 'Connection lost', refused: 'Access refused',
    gone: 'Dashboard ended', noAnswer: 'meshswarm dashboard does not answer.',
  },
  banner: {
    lost: 'The connection to the manager is lost. This is the last known state; the dashboard keeps ' +
      'trying all managers that it knows.',
    leaderless: 'The managers have no leader. Tasks keep running, but nothing can be changed, and this is the last ' +
      'known state. meshswarm doctor on a manager says which are missing.',
    refused: 'The managers refuse this access. This is the last known state.',
    gone: 'meshswarm dashboard no longer answers. This is the last known state. ' +
      'Start the command again for a new link.',
  },
  time: { now: 'just now', ago: (time) => `${time} ago` },
  tone: { good: 'healthy', busy: 'changing', warn: 'warning', bad: 'failing', idle: 'idle' },
  column: {
    name: 'Name', state: 'State', tasks: 'Tasks', image: 'Image', ports: 'Ports', cpu: 'CPU cores',
    memory: 'Memory', node: 'Node', since: 'Since', message: 'Message', stack: 'Stack', services: 'Services',
    role: 'Role', address: 'Address', driver: 'Driver', subnet: 'Subnets', usedBy: 'Used by', created: 'Created',
    actions: 'Actions', kind: 'Kind', from: 'From', to: 'To', sent: 'Sent', received: 'Received',
    connections: 'New connections', refused: 'Refused', retransmitted: 'Retransmitted', roundTrip: 'Round trip',
    path: 'Path', reason: 'Reason', started: 'Started', duration: 'Duration', type: 'Type', sends: 'Sends',
  },
  egress: {
    title: 'Egress', list: 'Allowed outside the swarm', confined: 'Confined by an admin',
    publicOnly: 'Only public addresses', unanswered: 'No answer from', destination: 'Destination',
    protocol: 'Protocol', last: 'Last', none: 'No destination was refused.', nothing: 'Nothing',
    onHold: 'On hold', untilTakeOver: 'Nothing outside is reachable until the restored swarm takes over',
    add: 'Add those that the service needs to x-egress:',
  },
  table: {
    filter: (what) => `Filter ${what.toLowerCase()}`, none: 'None.', noMatch: 'Nothing matches the filter.',
    shown: (some, all) => `${some.toLocaleString('en')} of ${all.toLocaleString('en')}`,
    list: (what) => `List of ${what.toLowerCase()}`, loading: 'Loading…', unknown: 'Not known at the moment.',
  },
  problems: {
    title: 'Needs attention', notes: 'Good to know', none: 'No problems found.', swarm: 'The swarm',
    open: 'Open it here', volume: 'Volume ',
    all: (count) => `Show all ${count}`, severity: { error: 'Error', warning: 'Warning', info: 'Note' },
  },
  stats: {
    failed: (why) => `The metrics cannot be read: ${why}`,
    of: (part, whole) => `${part} of ${whole}`, cores: (count) => n(count, 'core'),
    title: 'Over time', range: 'Time range', ranges: { 900: '15 min', 3600: '1 hour', Infinity: 'All' },
    waiting: 'The first measurements are being taken.', cpu: 'CPU', cpuUnit: 'cores', memory: 'Memory',
    network: 'Network', in: 'in', out: 'out', disk: 'Disk', read: 'read', write: 'written',
    connections: 'Connections', new: 'new', refused: 'refused', restarts: 'Restarts',
    summary: (title, now, peak) => `${title}: ${now} now, at most ${peak}`,
  },
  overview: {
    nodes: 'Nodes ready', services: 'Services healthy', tasks: 'Tasks running',
    where: 'What runs where', idle: 'No tasks.', more: (count) => `and ${n(count, 'more service')}`,
    allNodes: (count) => `All ${n(count, 'node')}`, loose: 'no stack',
    empty: 'Nothing is deployed yet.',
  },
  safety: {
    title: 'If all machines were lost', state: 'Services, secrets and settings', missing: 'In no backup',
    rehearsal: 'Last rehearsal of a recovery', names: list,
    verdict: {
      none: 'no off-site backup', restored: 'no backups until swarm take-over', failing: 'backups fail',
      rehearsalFailed: 'the rehearsal failed', gaps: 'the backup has gaps', uploading: 'still uploading',
      untried: 'not rehearsed', rehearsed: 'recoverable',
    },
    saved: (when) => `Backed up ${when}.`, noState: 'They would be lost. Turn on meshswarm backup --outside.',
    notYet: 'They would be lost, because their first backup has not arrived.',
    loss: (names, loss) => `${list(names)}: you would lose ${loss}.`, others: 'meshswarm status lists the others.',
    noData: 'No service keeps data.', noVolumes: 'None has an off-site copy.',
    never: 'None yet. Run meshswarm backup --verify.', passed: (when) => `Passed ${when}.`,
    onlyRead: (when, which) => `Passed ${when}, but a database was only read, and not started: ${which}`,
    failed: (when, why) => `Failed ${when}: ${why}`,
  },
  traffic: {
    title: 'Who talks to whom', outside: 'Outside', published: 'published ports', table: 'All pairs, with numbers',
    none: 'No service has talked to another in the last minutes.', picture: 'Traffic diagram',
    refused: (rate) => `${rate} refused`, busiest: (count) => `The ${count} busiest or failing pairs are drawn.`,
    pairs: 'Pairs of services',
  },
  sites: {
    title: 'Sites', site: 'Site', service: 'Service', requests: 'Requests', errors: '5xx', latency: 'Latency',
    limited: 'Rate-limited',
  },
  paths: {
    title: 'Paths to other nodes', picture: 'Paths between the nodes',
    word: { direct: 'direct', relayed: 'relayed', none: 'unreachable' },
    relayed: (names) => `Through a manager to ${list(names)}`, none: (names) => `Cannot reach ${list(names)}`,
    quiet: 'The node reports none.',
  },
  service: {
    tabs: 'Views of the service', overview: 'Overview', logs: 'Logs', terminal: 'Terminal', replicas: 'Replicas',
    search: 'Search logs', requests: 'Failed requests',
    running: (running, desired) => `${running.toLocaleString('en')}/${desired.toLocaleString('en')}`,
    completed: (count) => `${count} completed`, places: (count) => `${n(count, 'task')} running`,
    update: {
      updating: 'Updating', paused: 'Update paused', rollback_started: 'Rolling back',
      rollback_paused: 'Rollback paused',
    },
    stack: { stopped: 'Stopped', asleep: 'Asleep', starting: 'Starting' },
    stuck: (replicas, update) => `${replicas} running, ${update.toLowerCase()}`,
    progress: (done, all) => `${done} of ${n(all, 'task')} replaced`, old: 'old', new: 'new',
    morePlaces: (count) => `and ${count.toLocaleString('en')} more`, ended: 'Show ended tasks',
    why: 'Why tasks wait', unfit: 'Nodes that cannot take a task', details: 'Details',
    schedule: 'Schedule', lastRun: 'Last run', nextRun: 'Next run', next: (time) => `next run ${time}`,
    when: 'When', onRequest: 'only on request', runs: 'Runs',
    run: { never: 'never run', started: 'started', running: 'running', failed: 'failed', complete: 'completed' },
    digest: 'Image digest', mode: 'Mode', updated: 'Updated',
    addresses: 'Virtual IPs', limit: 'Memory limit', labels: 'Labels of meshswarm', id: 'ID',
    restarts: 'Restarts in the last hour', none: 'No services yet. Deploy a stack, or run meshswarm service create.',
  },
  logs: {
    search: 'Search the log', task: 'Task', all: 'All tasks', follow: 'Follow', lines: 'Log lines',
    none: 'Nothing has been logged yet.', noMatch: 'No line matches.', again: (why) => `${why} Trying again…`,
    count: (count) => n(count, 'line'), save: 'Save', older: 'Show older lines',
    full: (count) => `Only the last ${n(count, 'line')} are kept here. Search logs finds earlier ones.`,
  },
  search: {
    text: 'Exact phrase', since: 'Since', until: 'Until', button: 'Search', busy: 'Searching…',
    count: (count, more) => (more ? `The last ${n(count, 'result')}. Set Until for earlier ones.` : n(count, 'result')),
    task: ({ Service, Hook = '', Slot, Node }) => `${Service}${Hook || Slot ? `.${Hook || Slot}` : ''}@${Node}`,
    deploy: (number) => `deploy ${number}`, time: 'Time', status: 'Status', request: 'Request', entry: 'Entry node',
    milliseconds: (ms) => `${ms.toLocaleString('en')} ms`, noRequest: 'No failed request matches.',
    asOf: (time) => `(as of ${time})`, reversed: 'Since is later than Until.',
    refused: (port, isNew) =>
      `the task refused the connection on port ${port}${isNew ? ', and has not served yet' : ''}`,
  },
  terminal: {
    task: 'Task', command: 'Command', open: 'Open terminal', close: 'Close terminal', reader: 'For a screen reader',
    none: 'This service has no running task.', screen: 'Screen of the terminal', input: 'Keys for the terminal',
    hint: 'Ctrl-Shift-V or Cmd-V pastes, and Shift+Escape leaves the terminal. ' +
      'Closing it, or leaving this view, sends Ctrl-C and Ctrl-D.',
    ended: 'The command has ended.', lost: 'The terminal is closed.',
  },
  node: {
    leader: 'leader', platform: 'Platform', engine: 'Engine', availability: 'Availability', disk: 'Free disk',
    reachability: 'As a manager', state: { drain: 'drained', pause: 'paused' },
  },
  stacks: {
    none: 'No stacks yet.', deploy: 'Deploy a stack', again: 'Deploy again', tabs: 'Views of the stack',
    woken: (cause) => `Last woken by ${cause},`,
  },
  deploys: {
    title: 'Deploys', number: 'Deploy', user: 'User', outcome: 'Outcome', changes: 'Changes', images: 'Images',
    notes: 'Notes',
  },
  deploy: {
    name: 'Name of the stack', nameHint: 'Optional if the file has a name.',
    ownNames: (names) => `Yours: ${list(names)}`,
    file: 'Compose file', choose: 'Or choose a file',
    variables: 'Variables', prune: 'Remove services, secrets and configs that the file no longer has',
    sealed: 'Written as in a .env file. The Compose file can use only these, not your environment or other local files.',
    show: 'Show the plan', plan: 'Plan', before: 'The plan appears here. Nothing changes before you confirm it.',
    confirm: 'Deploy this plan', busy: 'Working…', output: 'Output of the command',
    title: (stack) => `Deploy ${stack}`,
    places: (text) => text.replace(/standard input:(\d+)/g, 'line $1'), // the command reads the file from there
  },
  resources: {
    size: 'Size', copies: 'Copies', outside: 'off-site', noCopy: 'none yet', moving: 'moving to',
    upToDate: 'up to date',
    with: (others) => `with ${others}`,
    ingress: 'ingress', internal: 'internal', attachable: 'attachable', away: 'node away',
    values: 'Values are never shown here.', containers: (count) => n(count, 'container'),
  },
  webhooks: {
    note: 'Where the swarm sends its problems. Addresses are never shown.',
    none: 'No webhooks yet. Add one with meshswarm notify add.',
    ping: (time) => `a ping every ${time}`, problems: (time) => `problems after ${time}`,
    ok: (reported) => (reported ? `ok, ${reported} reported` : 'ok'), failing: (why) => `failing: ${why}`,
  },
  events: {
    note: 'What the managers remember, and the failures of tasks that the swarm still lists.',
    onlyFailures: 'The failures of your tasks that the swarm still lists.',
    none: 'Nothing has happened yet.',
    action: { create: 'created', update: 'changed', remove: 'removed', lost: 'stopped answering this page' },
    task: 'task',
    change: { updatestate: 'update' }, more: 'Show older events',
  },
  confirm: {
    cancel: 'Cancel', busy: 'Working…', done: (what) => `${what}: done.`, dismiss: 'Dismiss',
    running: (what) => `${what}: in progress…`, failed: (what) => `${what}: failed.`, close: 'Close', hide: 'Hide',
    lost: 'The dashboard stopped before it received an answer. The change may have been made.',
    file: 'Or choose a file', tooLarge: 'The file is too large.',
  },
  // For each action: the button, the dialog's title, what will happen, and the label of its value.
  action: {
    'service.scale': {
      button: 'Scale', title: (s) => `Scale ${s.Name}`, field: 'Replicas',
      says: (s, value) => {
        const more = Number(value) - s.Replicas;
        if (value === '' || !more) return `It has ${n(s.Replicas, 'replica')} now.`;
        if (s.StackState === 'stopped') return 'Its stack is stopped. The number applies when that starts.';
        if (Number(value) === 0) return 'All its tasks stop. The service stays, and can be scaled up again.';
        return more > 0 ? `${n(more, 'more task')} will start.` : `${n(-more, 'task')} will stop.`;
      },
    },
    'service.update': {
      button: 'Update', title: (s) => `Update ${s.Name}`, field: 'Image',
      says: (s) => `If the image differs, its tasks are replaced, ${pace(s)}.`,
    },
    'service.rollback': {
      button: 'Roll back', title: (s) => `Roll ${s.Name} back`,
      says: (s) => `It returns to its settings from before the last change, with the image ${s.PreviousImage}` +
        `${s.PreviousReplicas === s.Replicas ? '' : ` and ${n(s.PreviousReplicas ?? 0, 'replica')}`}. ` +
        `Tasks that differ are replaced.`,
    },
    'service.restart': {
      button: 'Restart', title: (s) => `Restart ${s.Name}`, says: (s) => `All its tasks are replaced, ${pace(s)}.`,
    },
    'service.run': {
      button: 'Run now', title: (s) => `Run ${s.Name}`,
      says: (s) => (s.Runs.Current
        ? 'A run is in progress, and another cannot start until it has ended.'
        : 'The job runs once. Its schedule stays as it is.'),
    },
    'service.rebalance': {
      button: 'Rebalance', title: (s) => `Rebalance ${s.Name}`,
      says: (s) => `As few tasks as possible move until they are spread evenly over the nodes, ${pace(s)}.`,
    },
    'service.remove': {
      button: 'Remove', title: (s) => `Remove ${s.Name}`,
      says: (s) => `The service is deleted, and ${n(s.Running, 'running task')} will stop. ` +
        `Its volumes stay. This cannot be undone.`,
    },
    'stack.rollback': {
      button: 'Roll back', title: (d) => `Roll ${d.Name} back to deploy ${d.Number}`, plan: 'stack.undo-plan',
      says: () => 'No hooks run, and the data in volumes stays as it is.',
    },
    'stack.stop': {
      button: 'Stop', title: (s) => `Stop the stack ${s.Name}`,
      says: () => 'All its services and jobs stop, once a deploy in progress has ended. Its volumes, ports, sites ' +
        'and history stay.',
    },
    'stack.start': {
      button: 'Start', title: (s) => `Start the stack ${s.Name}`,
      says: () => 'Its services start in the order of depends_on. Jobs that have finished do not run again.',
    },
    'stack.remove': {
      button: 'Remove', title: (s) => `Remove the stack ${s.Name}`,
      says: (s) => `This deletes ${list(s.Services.map((one) => one.Name))}, ` +
        `and the stack's networks, secrets, configs and history. Its volumes stay. This cannot be undone.`,
    },
    'node.drain': {
      button: 'Drain', title: (node) => `Drain ${node.Name}`,
      says: (node) => `${n(node.Tasks, 'task')} will stop here, and start on other nodes where possible. ` +
        `The node accepts no new tasks.${data(node)}`,
    },
    'node.pause': {
      button: 'Pause', title: (node) => `Pause ${node.Name}`,
      says: () => 'Its tasks keep running. It accepts no new tasks.',
    },
    'node.activate': {
      button: 'Activate', title: (node) => `Activate ${node.Name}`,
      says: () => 'It accepts new tasks again. Tasks on other nodes stay there until their service is rebalanced.',
    },
    'node.promote': {
      button: 'Promote', title: (node) => `Promote ${node.Name}`,
      says: (node) => `It becomes a manager, and gets all secrets and keys of the swarm. ` +
        `Then ${Math.floor((node.Managers + 1) / 2) + 1} of ${node.Managers + 1} managers have to run for any change.`,
    },
    'node.demote': {
      button: 'Demote', title: (node) => `Demote ${node.Name}`,
      says: (node) => `It becomes a worker, and its tasks keep running. ` +
        `Then changes need ${Math.floor((node.Managers - 1) / 2) + 1} of ${n(node.Managers - 1, 'manager')}.` +
        (node.Connected ? ' This page is connected to it, and will need another manager.' : ''),
    },
    'node.remove': {
      button: 'Remove', title: (node) => `Remove ${node.Name}`,
      says: (node) => 'The swarm forgets the node and refuses its certificate. To come back it has to join again.' +
        data(node),
    },
    'network.remove': {
      button: 'Remove', title: (network) => `Remove the network ${network.Name}`,
      says: () => 'The network is deleted, unless something still uses it.',
    },
    'volume.remove': {
      button: 'Remove', title: (volume) => `Remove the volume ${volume.Name}`,
      says: (volume) => `All its data${volume.Node ? ` on ${volume.Node}` : ''} is deleted, ` +
        `unless a container or service still uses it. This cannot be undone.`,
    },
    ...Object.fromEntries(['secret', 'config'].flatMap((kind) => [
      [`${kind}.rotate`, {
        button: 'Rotate', title: (c) => `Rotate the ${kind} ${c.Name}`, field: 'New value',
        says: (c) => (c.Reached.length
          ? `The new value reaches ${list(c.Reached.map((s) => s.Name))} in a rolling update. ` +
            `If that fails, all return to the old one.`
          : 'The new value takes over the name. No service uses it.'),
      }],
      [`${kind}.remove`, {
        button: 'Remove', title: (c) => `Remove the ${kind} ${c.Name}`,
        says: () => 'Its value is deleted. This cannot be undone.',
      }],
    ])),
  },
};
