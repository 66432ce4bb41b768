"""Table [fencing] with devices: a mistake is named with its line, and no password is repeated."""

import pytest

from libo2cb.config import ConfigError, load, parse
from libo2cb.ctl.status.salvage import without_mistakes

HEAD = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[fencing]\n'
DEVICE = '[[fencing.device]]\nnode = "n1"\nagent = "fence_apc"\n'
AGENTS = f'{HEAD}kind = "Agents"\n{DEVICE}{DEVICE}'


def test_options_are_accepted_as_a_man_page_spells_them():
    table = parse(AGENTS + 'options = { --SSL-insecure = true, ssh = false, Plug = 0, ip = " a " }').fencing
    assert dict(table.device[1].options) == {"ssl_insecure": "1", "plug": "0", "ip": "a"}


@pytest.mark.parametrize(
    ("text", "output"),
    [
        (AGENTS + "levl = 2", 'line 13: fencing.device.1.levl: unknown key (did you mean "level"?)'),
        (
            AGENTS + '[fencing.device.options]\nPassword = "hush"',
            "line 14: fencing.device.1.options.Password: passwords",
        ),
        (AGENTS + "options = { password = hush }", "line 13: is not valid TOML"),
        (AGENTS + 'secrets = "password=hush"', "line 13: fencing.device.1.secrets"),
        (AGENTS + 'options = "password=hush"', "must be a table"),
        (AGENTS + 'options = { action = "reboot" }', "remove it"),
        (AGENTS + 'options = { ip = "a\\nb" }', "one line"),
        (AGENTS + 'secrets = "/s"\noptions = { verbose = true }', "may write its secrets to a log"),
        (AGENTS.replace("apc", "heuristics_ping"), "powers nothing off"),
        (HEAD + DEVICE, 'set kind = "agents"'),
        (HEAD + 'kind = "agents"', "each node needs a [[fencing.device]] table"),
        (HEAD + 'kind = "agents"\n[fencing.device]\nnode = "n1"', "two brackets"),
    ],
)
def test_mistake_is_named_without_showing_secrets(text, output):
    with pytest.raises(ConfigError) as caught:
        parse(text)
    assert output in str(caught.value)
    assert "hush" not in str(caught.value)


def test_status_can_use_a_configuration_with_an_invalid_device(tmp_path):
    (tmp_path / "file").write_text(AGENTS + "levl = 2")
    with pytest.raises(ConfigError) as caught:
        load(tmp_path / "file")
    assert without_mistakes(caught.value).kernel.driver == "dlm"


def test_a_command_has_no_delay_unless_it_is_asked_for():
    command = HEAD + 'kind = "command"\ncommand = ["x"]\n'
    texts = (AGENTS, command, command + 'survivor = "n2"', command + "delay = 3", HEAD + "delay = 3")
    assert [parse(text).fencing.survivor_delay for text in texts] == [20, 0, 20, 3, 0]


def test_one_table_serves_all_nodes_unless_a_node_has_its_own():
    shared = '[[fencing.device]]\nagent = "fence_sbd"\nlevel = 2\n'
    table = parse(f'{HEAD}kind = "agents"\n{shared}{DEVICE}{shared}node = "n3"\noptions.plug = "x"').fencing
    found = [[(d.node, d.agent, d.options) for d in table.devices_of(node)] for node in ("n1", "n2", "n3")]
    assert found == [
        [("n1", "fence_apc", ()), ("n1", "fence_sbd", ())],
        [("n2", "fence_sbd", ())],
        [("n3", "fence_sbd", (("plug", "x"),))],
    ]


@pytest.mark.parametrize("flag", ["plain_preempt", "aptpl"])
@pytest.mark.parametrize(
    ("typed", "on"), [('"false"', False), ('"No"', False), ("0", False), ('"yes"', True), ("true", True)]
)
def test_a_flag_of_the_daemons_means_what_it_says_and_belongs_in_the_options(flag, typed, on):
    text = 'engine.kind="corosync"\nkernel.driver="dlm"\n'
    text += '[fencing]\nkind="agents"\n[[fencing.device]]\nagent="fence_scsi"\n'
    options = dict(parse(f"{text}options = {{ {flag} = {typed} }}").fencing.device[0].options)
    assert (options.get(flag) not in {None, "0"}) == on
    with pytest.raises(ConfigError, match="inside the options"):
        parse(f"{text}{flag} = {typed}")


@pytest.mark.parametrize(
    "text",
    [
        '[fencing]\ncommand = ["/bin/off", "-p" "hush"]',
        '[fencing]\ncommand = [\n  "/bin/off",\n  "-p", hush,\n]',
        '[fencing]\ncommand = ["/bin/off", "admin:hush@pdu]',
        '[fencing]\ncommand = ["/bin/off"]\n"-p", "hush"]',
        "[fencing]\ncommand = /bin/off -p hush",
        '[fencing]\ncomand: ["/bin/off", "hush"]',
        "[fencing]\ntimeout = 5s # the password is hush",
        '[fencing]\nkind = "command"\ncommand = "/bin/off -p hush"',
        '[fencing]\nkind = "command"\ncommand = ["/bin/off", ["-p", "hush"]]',
        '[fencing]\nkind = "command"\ncommand = { program = "/bin/off -p hush" }',
        "[[fencing.device]]\n[fencing.device.options]\npasswort = hush",
        'command = ["/bin/off", hush]',
        'fencing = { kind = "command", command = ["/bin/off" "hush"] }',
    ],
)
def test_no_message_about_a_mistake_shows_a_word_of_a_fence_command(text):
    with pytest.raises(ConfigError, match=r"line \d") as raised:
        parse(f'engine.kind = "corosync"\nkernel.driver = "dlm"\n{text}\n')
    assert "hush" not in str(raised.value)
