---
argument_specs:
  main:
    short_description: Installs, configures and starts a node of Cronclave
    options:
      cronclave_version:
        type: str
        description: Version to install.
      cronclave_releases:
        type: str
        description: Address of the releases.
      cronclave_settings:
        type: dict
        description: Settings of the node, by the names that C(cronclave agent --help) lists.
      cronclave_servers:
        type: list
        elements: str
        description: Inventory names of the servers, for the recommended set-up.
      cronclave_server_addresses:
        type: list
        elements: str
        description: Addresses at which nodes reach these servers.
      cronclave_key:
        type: str
        description: Key of the cluster, which only the servers get.
      cronclave_team:
        type: str
        description: Team of an agent.
      cronclave_join_token:
        type: str
        description: Join token of an agent, instead of one that the role creates.
      cronclave_ready_url:
        type: str
        description: Address that answers 200 when a restarted server takes part in its cluster again.
