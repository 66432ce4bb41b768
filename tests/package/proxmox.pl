# proxmox.pl HOME SOCKET PATH API CALLER METHOD: calls the storage plugin among stand-ins for Proxmox VE's modules, and
# prints the result as JSON on the last line. They are our own, and have only what the plugin uses.
#
# The mount table is HOME/mounts. The volume is frozen while HOME/frozen is locked. If HOME/slow exists, the next access
# takes so long that the base class gives up. SETTINGS in the environment is the input of `read_section`, `update`
# and the other calls below. HOME/nodes stands for /etc/pve/nodes.

use strict;
use warnings;

use JSON::PP;

our ($HOME, $SOCKET, $PATH, $API, $CALLER, $METHOD);

BEGIN {
    ($HOME, $SOCKET, $PATH, $API, $CALLER, $METHOD) = @ARGV;
    ($HOME) = $HOME =~ /(.*)/;
    $INC{"PVE/$_.pm"} = __FILE__ for qw(ProcFSTools RESTEnvironment Storage/DirPlugin);
}

sub PVE::Storage::APIVER { $API }
sub PVE::RESTEnvironment::is_worker { $CALLER eq 'task' }

sub PVE::RESTEnvironment::log_warn { -e "$HOME/no log" ? die "no log\n" : push our @WARNINGS, @_ }

sub PVE::ProcFSTools::parse_proc_mounts {
    our $TABLE_READS++;
    open my $table, '<', "$HOME/mounts" or die $!;
    return [map { [split] } <$table>];
}

sub touch_volume {
    open my $log, '>>', "$HOME/touched" or die $!;
    syswrite $log, "$$\n";
    open my $frozen, '<', "$HOME/frozen" or die $!;
    flock $frozen, Fcntl::LOCK_SH();
    die "no space for a content directory\n" if -e "$HOME/full";
}

sub gives_up { unlink "$HOME/slow" and sleep 2 }

sub PVE::Storage::DirPlugin::options { +{ path => { fixed => 1 }, is_mountpoint => {}, mkdir => {}, shared => {} } }
sub PVE::Storage::DirPlugin::activate_storage { touch_volume(); die "it is unreachable\n" if gives_up() }
sub PVE::Storage::DirPlugin::status { touch_volume(); (1000, 600, 400, 1) }

sub PVE::Storage::DirPlugin::check_value {
    my ($class, $type, $key, $value) = @_;
    return $key eq 'preallocation' || $class->options()->{$key} ? $value : die "unexpected property '$key'\n";
}

sub PVE::Storage::DirPlugin::check_config {
    my ($class, $id, $settings, $create, $checked) = @_;
    return { map { $_ => $class->check_value('ocfs2', $_, $settings->{$_}, $id, $checked) } keys %$settings };
}

# The calls that Proxmox VE makes for a section of storage.cfg, and for `pvesm set`.
sub PVE::Storage::DirPlugin::read_section {
    my ($class, $id) = @_;
    my $lines = decode_json($ENV{SETTINGS});
    return $class->check_config($id, { map { $_ => $class->check_value('ocfs2', $_, $lines->{$_}, $id) } keys %$lines }, 1, 1);
}

sub PVE::Storage::DirPlugin::update { $_[0]->check_config($_[1], decode_json($ENV{SETTINGS}), 0, 1) }

sub PVE::Storage::DirPlugin::activate_volume { die "volume '$_[1]:$_[3]' does not exist\n" if $_[3] =~ /missing/ }

sub PVE::Storage::DirPlugin::parse_volname {
    my ($vmid, $name) = $_[1] =~ m{(\d+)/([^/]+)$} or return 'iso';
    my $type = $_[0]->api < 17 ? 'images' : $name =~ /\.subvol$/ ? 'ct-vol' : $name =~ /-state-/ ? 'vm-state' : 'vm-vol';
    return ($type, $name, $vmid, undef, undef, scalar $name =~ /^base-/);
}

# Returns the warnings that activating a volume has put into the task's log.
sub PVE::Storage::DirPlugin::start_guest {
    my ($class, $id, $scfg) = @_;
    $class->activate_volume($id, $scfg, decode_json($ENV{SETTINGS})->{volume}, undef, {});
    return our @WARNINGS;
}

sub new_image {
    my ($volname) = $_[0] =~ /(.*)/;
    mkdir "$HOME/100";
    open my $file, '>', "$HOME/$volname" or die $!;
    return $volname;
}

sub PVE::Storage::DirPlugin::alloc_image { new_image('100/' . ($_[5] // "vm-100-disk-0.$_[4]")) }
sub PVE::Storage::DirPlugin::clone_image { new_image('100/vm-100-disk-0.qcow2') }
sub PVE::Storage::DirPlugin::free_image { unlink "$HOME/$_[3]" }
sub PVE::Storage::DirPlugin::allocate { $_[0]->alloc_image($_[1], $_[2], 100, decode_json($ENV{SETTINGS})->@{qw(format name)}, 8) }
sub PVE::Storage::DirPlugin::link_clone { $_[0]->clone_image($_[2], $_[1], '100/base-100-disk-0.qcow2', 101) }

sub PVE::Storage::DirPlugin::on_add_hook { }
sub PVE::Storage::DirPlugin::add { $_[0]->on_add_hook($_[1], $_[2]); $_[2]{format} }

sub PVE::Storage::DirPlugin::filesystem_path { touch_volume(); "$HOME/$_[2]" }
sub PVE::Storage::DirPlugin::deactivate_volume { }

sub PVE::Storage::DirPlugin::volume_import { "$_[2]:" . decode_json($ENV{SETTINGS})->{volume} }
sub PVE::Storage::DirPlugin::receive { $_[0]->volume_import($_[2], $_[1], \*STDIN, '100/taken.raw', 'raw+size') }

# As Proxmox VE's tasks do, this goes on after an error.
sub PVE::Storage::DirPlugin::finish_task {
    my ($class, $id, $scfg) = @_;
    my $settings = decode_json($ENV{SETTINGS});
    # With SA_RESTART every signal is as unlucky as one that comes just before a read: Perl defers it until that ends.
    my $action = POSIX::SigAction->new(sub { die "interrupted\n" }, POSIX::SigSet->new, POSIX::SA_RESTART());
    $action->safe(1);
    POSIX::sigaction(POSIX::SIGTERM(), $action);
    eval { $class->deactivate_volume($id, $scfg, $settings->{volume}, undef, {}) };
    return "$@";
}

# Asks so many storages as pvestatd does. Returns each one's status or error, and how often the mount table was read.
sub PVE::Storage::DirPlugin::poll {
    my ($class, undef, $scfg) = @_;
    my ($cache, @answers) = ({});
    for my $path (decode_json($ENV{SETTINGS})->{paths}->@*) {
        my @storage = ('vm' . @answers, { %$scfg, path => $path }, $cache);
        push @answers, eval { $class->activate_storage(@storage); [$class->status(@storage)] } // "$@";
    }
    return (\@answers, our $TABLE_READS);
}

sub PVE::Storage::config { +{ ids => { vm => { type => 'ocfs2', path => $PATH }, other => { type => 'dir' } } } }

sub note_step {
    open my $log, '>>', "$HOME/steps" or die $!;
    print $log "@_\n";
}

# The functions by which Proxmox VE copies and records a disk, without those that a later version may have renamed.
sub load_copiers {
    my ($version, @renamed) = @_;
    my %functions = (
        ($version eq '8' ? 'PVE::QemuServer::qemu_img_convert' : 'PVE::QemuServer::QemuImage::convert') => 'convert',
        'PVE::AbstractConfig::write_config' => 'config',
        'PVE::LXC::run_command' => 'command',
        'PVE::LXC::umount_all' => 'umount',
    );
    delete @functions{@renamed};
    no strict 'refs';
    for my $name (keys %functions) {
        *$name = sub { note_step($functions{$name}) };
    }
}

# Makes the calls that SETTINGS lists, as a task does. Returns the error that has ended it, and the images still open.
sub PVE::Storage::DirPlugin::copy {
    my ($class, $id, $scfg) = @_;
    my $settings = decode_json($ENV{SETTINGS});
    my ($volname, $volid) = ('100/vm-100-disk-0.raw', "$id:100/vm-100-disk-0.raw");
    my $convert = sub { (PVE::QemuServer::QemuImage->can('convert') || PVE::QemuServer->can('qemu_img_convert'))->(@_) };
    my $write = sub { PVE::AbstractConfig->write_config(100, @_) };
    my %calls = (
        allocate => sub { $class->alloc_image($id, $scfg, 100, 'raw', undef, 8) },
        allocate_by_name => sub { $class->alloc_image($id, $scfg, 100, 'raw', 'vm-100-disk-0.raw', 8) },
        link => sub { $volid = "$id:" . $class->clone_image($scfg, $id, '9/base-9-disk-0.raw', 100) },
        convert => sub { $convert->('other:source', $volid, 8) },
        convert_elsewhere => sub { $convert->($volid, 'other:copy', 8) },
        rsync => sub { PVE::LXC::run_command(['rsync', '-aH', 'source/', "$HOME/lxc/copy"]) },
        mkfs => sub { PVE::LXC::run_command(['mkfs.ext4', "$HOME/$volname"]) },
        umount => sub { PVE::LXC::umount_all(100, {}, { rootfs => "$volid,size=8K" }) },
        replace => sub { unlink "$HOME/$volname"; new_image($volname) },
        template => sub { rename "$HOME/$volname", "$HOME/100/base-100-disk-0.raw"; $volid =~ s/vm-/base-/ },
        deactivate => sub { eval { $class->deactivate_volume($id, $scfg, $volname, undef, {}) } },
        free => sub { $class->free_image($id, $scfg, $volname) },
        attach => sub { $write->({ memory => 512, scsi0 => "$volid,size=8K" }) },
        attach_later => sub { $write->({ lxc => [], pending => { scsi0 => "size=8K,file=$volid" } }) },
        unlock => sub { $write->({ scsi0 => "other$volid", scsi1 => "${volid}2" }) },
    );
    eval { $calls{$_}->() for $settings->{calls}->@* };
    return ("$@", scalar grep { (readlink($_) // '') =~ m{/100/} } glob '/proc/self/fd/*');
}

# Returns the cache mode that QEMU is given, and the disk as its caller has it afterwards.
sub PVE::Storage::DirPlugin::cache_mode {
    my ($class, $id, $scfg) = @_;
    my $disk = decode_json($ENV{SETTINGS})->{disk};
    $class->parse_volname('iso/debian.iso');
    my $storages = { ids => { $id => $scfg, other => { %$scfg, type => 'dir' } } };
    return (PVE::QemuServer::print_drive_commandline_full($storages, 100, $disk), $disk);
}

# qemu-server is that of VE "8" or "9". The others are possible successors, in which the wrapper has no effect.
sub load_qemu_server {
    my ($version) = @_;
    no warnings 'once';
    my $private = sub { ($_[0]{cache} // 'none') =~ /none|directsync/ };
    *PVE::QemuServer::Drive::drive_uses_cache_direct = $private if $version ne '8';
    *PVE::QemuServer::Blockdev::generate_file_blockdev = sub { +{ cache => { direct => 1 } } } if $version eq 'blockdev';
    *PVE::QemuServer::print_drive_commandline_full = sub {
        my ($storages, undef, $disk) = @_;
        die "other arguments\n" if $version eq 'arguments';
        my $scfg = $storages->{ids}{ $disk->{file} =~ s/:.*//r };
        die "this requires machine version 10.0\n" if $scfg && $scfg->{'snapshot-as-volume-chain'};
        my $decide = $version =~ /8|drive/ ? $private : \&PVE::QemuServer::Drive::drive_uses_cache_direct;
        my $direct = $decide->($disk, $scfg);
        return 'cache=' . ($disk->{cache} // ($direct ? 'none' : 'writeback'));
    };
}

require OCFS2Plugin;

my $settings = decode_json($ENV{SETTINGS});
$0 = "task UPID:n1:1:2:3:$settings->{task}:100:root\@pam:" if $settings->{task};
$0 = "/usr/share/lxc/hooks/$settings->{hook}" if $settings->{hook};
load_qemu_server($settings->{qemu_server}) if $settings->{qemu_server};
load_copiers($settings->{copiers}->@*) if $settings->{copiers};

$| = 1;
{
    no warnings 'once';
    $PVE::Storage::Custom::OCFS2Plugin::RUN_DIRECTORY = "$HOME/run";
    $PVE::Storage::Custom::OCFS2Plugin::NODES_DIRECTORY = "$HOME/nodes";
    $PVE::Storage::Custom::OCFS2Plugin::CONTAINERS_DIRECTORY = "$HOME/lxc";
    $PVE::Storage::Custom::OCFS2Plugin::GUESTS_RUN_DIRECTORY = $HOME;
    $PVE::Storage::Custom::OCFS2Plugin::TASK_SECONDS = $settings->{task_seconds} if $settings->{task_seconds};
    $PVE::Storage::Custom::OCFS2Plugin::MODULE_WORKS = "$HOME/working";
    $PVE::Storage::Custom::OCFS2Plugin::MODULE_VERSION = "$HOME/version";
    ($PVE::Storage::Custom::OCFS2Plugin::ANSWER_SECONDS) = $ENV{ANSWER_SECONDS} =~ /(\d+)/;
}
my $scfg = { type => 'ocfs2', path => $PATH, 'ocfs2-socket' => $SOCKET, ($settings->{storage} // {})->%* };
my @result = eval { PVE::Storage::Custom::OCFS2Plugin->$METHOD('vm', $scfg, {}) };
print encode_json($@ ? "$@" : \@result), "\n";
