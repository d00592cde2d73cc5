# The modules of community.docker for swarms, each told twice: the second time nothing changes.
- hosts: localhost
  gather_facts: false
  vars:
    image: "{{ lookup('env', 'IMAGE') }}"
  tasks:
    - community.docker.docker_swarm_info: {nodes: true, tasks: true}
      register: swarm
      until: swarm is not failed # this module does not take tasks without a container, which others begin with
      retries: 120
      delay: 1
    - assert: {that: [swarm.docker_swarm_active, swarm.docker_swarm_manager, swarm.nodes | length == 2]}
    - community.docker.docker_node: {hostname: node2, labels: {disk: ssd}, availability: active}
      register: node
    - assert: {that: [node is changed, node.node.Spec.Labels.disk == 'ssd']}
    - community.docker.docker_network: {name: ans, driver: overlay, attachable: true}
      register: network
    - community.docker.docker_network: {name: ans, driver: overlay, attachable: true}
      register: again
    - assert: {that: [network is changed, again is not changed]}
    - community.docker.docker_secret: {name: ans-secret, data: hunter2}
      register: secret
    - community.docker.docker_secret: {name: ans-secret, data: hunter2}
      register: again
    - assert: {that: [secret is changed, again is not changed]}
    - community.docker.docker_config: {name: ans-config, data: x=1}
      register: config
    - community.docker.docker_swarm_service: &service
        name: ans
        image: "{{ image }}"
        resolve_image: false
        replicas: 2
        networks: [ans]
        env: {A: "1"}
        publish: [{published_port: 8192, target_port: 8080}]
        secrets: [{secret_name: ans-secret, secret_id: "{{ secret.secret_id }}"}]
        configs: [{config_name: ans-config, config_id: "{{ config.config_id }}", filename: /etc/x}]
        placement: {constraints: [node.labels.disk == ssd]}
        update_config: {parallelism: 2, order: start-first}
      register: service
    - community.docker.docker_swarm_service: *service
      register: again
    - assert: {that: [service is changed, again is not changed]}
    - community.docker.docker_swarm_service: {name: ans, image: "{{ image }}", resolve_image: false, replicas: 3, publish: [{published_port: 8192, target_port: 8080}]}
      register: service
    - assert: {that: [service is changed, service.swarm_service.replicas == 3]}
    - community.docker.docker_swarm_service_info: {name: ans}
      register: info
    - assert: {that: [info.exists, info.service.Spec.Mode.Replicated.Replicas == 3]}
    - uri: {url: "http://127.0.0.1:8192/"}
      register: answer
      until: answer.status == 200
      retries: 120
      delay: 1
    - community.docker.docker_swarm_service: {name: ans, state: absent}
    - community.docker.docker_secret: {name: ans-secret, state: absent}
    - community.docker.docker_config: {name: ans-config, state: absent}
    - community.docker.docker_network: {name: ans, state: absent}
      register: gone
      until: gone is not failed
      retries: 120
      delay: 1
