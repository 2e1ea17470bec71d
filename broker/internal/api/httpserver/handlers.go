package httpserver

// handlers has the handlers of each subject. A subject sees only the part of the Source that it declares,
// and the subjects that newHandlers creates before it.
type handlers struct {
	backlogAPI      *backlogHandlers
	backupAPI       *backupHandlers
	clientAPI       *clientHandlers
	clusterAPI      *clusterHandlers
	controlAPI      *controlHandlers
	declareAPI      *declareHandlers
	definitionAPI   *definitionHandlers
	dryRunAPI       *dryRunHandlers
	exchangeAPI     *exchangeHandlers
	healthAPI       *healthHandlers
	limitsAPI       *limitsHandlers
	linkAPI         *linkHandlers
	messageAPI      *messageHandlers
	migrationAPI    *migrationHandlers
	mqttAPI         *mqttHandlers
	nodeAPI         *nodeHandlers
	overrideAPI     *overrideHandlers
	parameterAPI    *parameterHandlers
	permissionAPI   *permissionHandlers
	policyAPI       *policyHandlers
	queueAPI        *queueHandlers
	streamAPI       *streamHandlers
	streamClientAPI *streamClientHandlers
	summaryAPI      *summaryHandlers
	traceAPI        *traceHandlers
	userAPI         *userHandlers
	vhostAPI        *vhostHandlers
}

func newHandlers(c *Config, l *local, p *peers) (h handlers) {
	h.backlogAPI = &backlogHandlers{local: l, source: c.Messages, peers: p}
	h.clusterAPI = &clusterHandlers{local: l, source: c.Source, admin: c.ClusterAdmin, peers: p}
	h.clientAPI = &clientHandlers{local: l, source: c.Source, peers: p}
	h.controlAPI = &controlHandlers{local: l, source: c.Source, peers: p, control: c.Control, load: c.Load}
	h.exchangeAPI = &exchangeHandlers{local: l, source: c.Source, peers: p}
	h.declareAPI = &declareHandlers{local: l, source: c.Source, control: c.Control, exchangeAPI: h.exchangeAPI}
	h.messageAPI = &messageHandlers{local: l, source: c.Source, exchangeAPI: h.exchangeAPI}
	h.queueAPI = &queueHandlers{local: l, source: c.Source, peers: p, declareAPI: h.declareAPI}
	h.limitsAPI = &limitsHandlers{local: l}
	h.overrideAPI = &overrideHandlers{local: l, source: c.Source}
	h.policyAPI = &policyHandlers{local: l}
	h.parameterAPI = &parameterHandlers{local: l, limitsAPI: h.limitsAPI, policyAPI: h.policyAPI}
	h.definitionAPI = &definitionHandlers{
		local: l, source: c.Source, defaultQueueType: c.DefaultQueueType,
		release: c.Version, exchangeAPI: h.exchangeAPI, parameterAPI: h.parameterAPI,
	}
	h.vhostAPI = &vhostHandlers{local: l, source: c.Source, defaultQueueType: c.DefaultQueueType}
	h.dryRunAPI = &dryRunHandlers{
		local: l, source: c.DryRuns, messages: c.Messages, peers: p,
		declareAPI: h.declareAPI, definitionAPI: h.definitionAPI, overrideAPI: h.overrideAPI, vhostAPI: h.vhostAPI,
	}
	h.backupAPI = &backupHandlers{local: l, dryRunAPI: h.dryRunAPI}
	h.linkAPI = &linkHandlers{local: l, peers: p, parameterAPI: h.parameterAPI}
	h.healthAPI = &healthHandlers{local: l, source: c.Source, control: c.Control, peers: p}
	h.migrationAPI = &migrationHandlers{local: l, peers: p}
	h.mqttAPI = &mqttHandlers{local: l, source: c.Source, peers: p}
	h.nodeAPI = &nodeHandlers{
		local: l, source: c.Source, peers: p,
		metrics: c.Metrics, release: c.Version, parameterAPI: h.parameterAPI,
	}
	h.permissionAPI = &permissionHandlers{local: l}
	h.streamClientAPI = &streamClientHandlers{local: l, source: c.Source, peers: p, clientAPI: h.clientAPI, declareAPI: h.declareAPI}
	h.streamAPI = &streamHandlers{local: l, source: c.Source, stored: c.Offsets, peers: p}
	h.traceAPI = &traceHandlers{local: l}
	h.userAPI = &userHandlers{local: l, limitsAPI: h.limitsAPI}
	h.summaryAPI = &summaryHandlers{
		local: l, source: c.Source, peers: p, defaultQueueType: c.DefaultQueueType, release: c.Version,
		clientAPI: h.clientAPI, exchangeAPI: h.exchangeAPI, mqttAPI: h.mqttAPI, queueAPI: h.queueAPI,
	}
	return h
}
