package PVE::Storage::Custom::OCFS2Plugin;

# The storage type "ocfs2" of Proxmox VE: a directory on an OCFS2 or GFS2 volume that /etc/fstab mounts.
#
#   pvesm add ocfs2 vm --path /srv/vm
#
# It is the type "dir", except while the volume is frozen for a recovery. Any access to the volume then waits for a
# cluster lock, and cannot be killed. So the status does not touch the volume itself, and a task waits for the recovery.
# It also warns of a disk whose cache mode can lose writes on OCFS2.

use strict;
use warnings;

use Fcntl qw(LOCK_EX);
use IO::Select;
use IO::Socket::UNIX;
use JSON::PP ();
use List::Util qw(any first min reduce);
use POSIX ();
use Socket qw(SOL_SOCKET SO_PEERCRED);
use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC);

use PVE::ProcFSTools;
use PVE::RESTEnvironment;

use base qw(PVE::Storage::DirPlugin);

use constant {
    NEWEST_API => 15,
    DEFAULT_SOCKET => '@ocfs2_controld_sock',
    RECORD_BYTES => 256,
    BRIEF_STOP_SECONDS => 1,    # every mount and unmount stops the volume for a moment
    BASE_CLASS_SECONDS => 2,    # after which the type "dir" takes a path for missing
};

our $ANSWER_SECONDS = 3;    # for the daemon, and for the volume
our $TASK_SECONDS = 300;    # for a recovery
our $RUN_DIRECTORY = '/run/ocfs2';
our $NODES_DIRECTORY = '/etc/pve/nodes';

my $JSON = JSON::PP->new->ascii;

# Configuration

# A host refuses a number above its own, and warns of one below. What is overridden here is the same from 11 to 15.
sub api { return min(PVE::Storage::APIVER(), NEWEST_API) }

sub type { return 'ocfs2' }

push @PVE::Storage::Plugin::SHARED_STORAGE, type();

sub properties {
    return {
        'ocfs2-socket' => {
            description => 'The socket of ocfs2_controld, if controld.toml sets sockets.clients.',
            type => 'string',
        },
    };
}

sub options {
    my %options = (PVE::Storage::DirPlugin->options()->%*, 'ocfs2-socket' => { optional => 1 });
    # The path always has to be on a mounted volume, which is always shared, and mkdir is deprecated.
    delete @options{qw(is_mountpoint mkdir shared)};
    return \%options;
}

# With earlier releases Proxmox VE wrote "shared" into storage.cfg. Such a line must not cause a warning at each reading.
sub check_value {
    my ($class, $type, $key, $value, $storeid, $checked) = @_;
    return 1 if $key eq 'shared' && !$checked;    # only the file's lines come unchecked
    return $class->SUPER::check_value($type, $key, $value, $storeid, $checked);
}

# $whole is set for a new storage and for a section of storage.cfg, and not for a change.
sub check_config {
    my ($class, $storeid, $given, $whole, @rest) = @_;
    my %settings = %$given;
    delete $settings{shared} if $settings{shared};
    # OCFS2 zeroes a whole cluster for each table of a qcow2 image. Preallocating those of a large disk would outlast the
    # minute for which Proxmox VE holds its storage lock.
    $settings{preallocation} //= 'off' if $whole;
    return $class->SUPER::check_config($storeid, \%settings, $whole, @rest);
}

# Finding out whether the volume can be used

sub now { return clock_gettime(CLOCK_MONOTONIC) }

# Appends to a buffer what arrives before the deadline. Returns false at the deadline, and at the end of the input.
sub read_more {
    my ($handle, $buffer, $deadline) = @_;
    while ((my $left = $deadline - now()) > 0) {
        # A signal ends the wait early.
        return sysread($handle, $$buffer, 65536, length $$buffer) if IO::Select->new($handle)->can_read($left);
    }
    return 0;
}

# The report of ocfs2_controld, or nothing. `ocfs2_ctl status --json` has it too, but costs too much for every poll.
sub daemon_report {
    my ($name) = @_;
    my $deadline = now() + $ANSWER_SECONDS;
    my ($address) = ($name =~ s/^@/\0/r) =~ /(.*)/s;
    my $socket = IO::Socket::UNIX->new(Peer => $address, Timeout => $ANSWER_SECONDS) or return;
    my (undef, $uid) = unpack 'iI', getsockopt($socket, SOL_SOCKET, SO_PEERCRED);
    return if $uid != $>;    # any user can take an abstract name

    local $SIG{PIPE} = 'IGNORE';
    syswrite $socket, pack('a' . RECORD_BYTES, 'REPORT');
    my ($pending, $text) = ('', '');
    while (read_more($socket, \$pending, $deadline)) {
        while (length $pending >= RECORD_BYTES) {
            my ($word, $rest) = split / /, unpack('Z*', substr($pending, 0, RECORD_BYTES, '')), 2;
            $text .= $rest if $word eq 'ITEM';
            return eval { $JSON->decode($text) } if $word eq 'STATUS';
        }
    }
    return;
}

# The mount that has this path: its source, mount point and type.
sub mount_of {
    my ($path) = @_;
    my @above = grep { index("$path/", $_->[1] =~ s{/?$}{/}r) == 0 } PVE::ProcFSTools::parse_proc_mounts()->@*;
    return reduce { length $b->[1] >= length $a->[1] ? $b : $a } @above;
}

# The mount point of the volume that has the storage's path. Dies if there is none: guests would fill the root disk.
sub mount_point {
    my ($storeid, $path) = @_;
    my $mount = mount_of($path);
    return $mount->[1] if $mount && $mount->[2] =~ /^(?:ocfs2|gfs2)$/;
    die "storage '$storeid' is not available: $path is not on a mounted OCFS2 or GFS2 volume; see: ocfs2_ctl check\n";
}

# What the daemon knows against using the volume; false if nothing. Volumes keep running while the daemon restarts.
sub known_obstacle {
    my ($scfg, $point) = @_;
    my $report = daemon_report($scfg->{'ocfs2-socket'} // DEFAULT_SOCKET) or return;
    my $group = first { any { $_ eq $point } $_->{mount_points}->@* } $report->{groups}->@* or return;
    my $stopped = $group->{stopped_for} // 0;
    return sprintf '%s has been frozen for %d s', $point, $stopped if $stopped >= BRIEF_STOP_SECONDS;
    return;
}

# Runs code that touches the volume, in a process that nobody waits for. Asking the daemon is not enough: calls hang
# for some seconds before corosync reports a failure, and also when the disk is lost.
# Returns a reference to the code's results, or nothing if they do not come in time. Dies if the code does.
sub run_detached {
    my ($storeid, $code) = @_;
    my $deadline = now() + $ANSWER_SECONDS;
    pipe my $reader, my $writer or die "cannot create a pipe: $!\n";
    my $child = fork // die "cannot fork: $!\n";
    if (!$child) {
        # Whatever happens, neither process may return into the caller's code.
        eval { answer($storeid, $code, $writer) } if !(fork // 1);
        POSIX::_exit(0);
    }
    close $writer;
    waitpid $child, 0;

    my $text = '';
    1 while $text !~ /\n/ && read_more($reader, \$text, $deadline);
    my ($line) = $text =~ /(.*)\n/ or return;    # the match also untaints it
    my $answer = $JSON->decode($line);
    die $answer->{error} if $answer->{error};
    return $answer->{results};
}

sub answer {
    my ($storeid, $code, $writer) = @_;
    my $began;
    my @results = eval {
        # A process that hangs must hold none of the caller's locks, pipes and sockets.
        open my $null, '+<', '/dev/null' or die "cannot open /dev/null: $!\n";
        POSIX::dup2(fileno $null, $_) for grep { $_ != fileno $writer } map { m{(\d+)$} } glob '/proc/self/fd/*';

        # With this lock at most one process hangs for each storage. The others end by their alarm.
        mkdir $RUN_DIRECTORY;
        my ($file) = "$RUN_DIRECTORY/pve-$storeid.lock" =~ /(.*)/s;
        sysopen my $lock, $file, POSIX::O_WRONLY | POSIX::O_CREAT, 0600 or die "cannot open $file: $!\n";
        local $SIG{ALRM} = 'DEFAULT';
        alarm POSIX::ceil($ANSWER_SECONDS);
        flock $lock, LOCK_EX or die "cannot lock $file: $!\n";
        alarm 0;
        $began = now();
        $code->();
    };
    # So late an error only means that the volume was frozen meanwhile, and must not fail a task.
    return if $@ && defined $began && now() - $began >= BASE_CLASS_SECONDS;
    syswrite $writer, $JSON->encode({ results => \@results, error => "$@" }) . "\n";
    return;
}

# Returns the results of code that touches the volume, or dies saying why it cannot run within this time.
sub on_volume {
    my ($storeid, $scfg, $seconds, $code) = @_;
    my ($deadline, $announced) = (now() + $seconds, 0);
    while (1) {
        my $point = mount_point($storeid, $scfg->{path});
        my $obstacle = known_obstacle($scfg, $point);
        my $results = $obstacle ? undef : run_detached($storeid, $code);
        return @$results if $results;

        $obstacle ||= "$point does not answer";
        die "storage '$storeid' is not available: $obstacle; see: ocfs2_ctl status\n" if now() >= $deadline;
        print "waiting up to $seconds s for storage '$storeid': $obstacle\n" if !$announced++;
        sleep 1;
    }
}

# Cache modes

# The disks in force of a virtual machine, as pairs of a key and its options. EFI disks and TPM states take no cache mode.
# The file is read here, because PVE::QemuConfig itself needs PVE::Storage, and during a migration looks on the wrong node.
sub guest_disks {
    my ($vmid) = @_;
    my ($path) = glob "$NODES_DIRECTORY/*/qemu-server/$vmid.conf" or return;
    open my $file, '<', $path or return;
    my @disks;
    while (my $line = <$file>) {
        last if $line =~ /^\[/;    # snapshots and pending changes
        push @disks, [$1, [split /,/, $2]] if $line =~ /^((?:ide|sata|scsi|virtio)\d+):\s*(.*\S)/;
    }
    return @disks;
}

# As drive_uses_cache_direct() of qemu-server decides it, but only for a disk that the guest can write to.
sub writes_directly {
    my %options = map { /^([^=]+)=(.*)/ } @_;
    return 0 if ($options{media} // '') eq 'cdrom' || ($options{ro} // '') =~ /^(?:1|on|yes|true)$/i;
    return ($options{cache} // 'none') =~ /^(?:off|none|directsync)$/;
}

sub shell_word { return $_[0] =~ m{^[\w,.:=/@+-]+$}a ? $_[0] : "'" . ($_[0] =~ s/'/'\\''/gr) . "'" }

sub cache_warnings {
    my ($class, $storeid, $scfg, $volname) = @_;
    my ($content, undef, $vmid, undef, undef, $is_template) = $class->parse_volname($volname);
    return if $content ne 'images' || $is_template || mount_of($scfg->{path})->[2] ne 'ocfs2';
    my @warnings;
    for my $disk (guest_disks($vmid)) {
        my ($key, $options) = @$disk;
        next if !any { s/^(?:file|volume)=//r eq "$storeid:$volname" } @$options;
        next if !writes_directly(@$options);
        # With directsync the guest sees no write cache, and may rely on that.
        my $mode = (any { $_ eq 'cache=directsync' } @$options) ? 'writethrough' : 'writeback';
        # QEMU refuses aio=native without direct I/O.
        my $safe = join ',', (grep { !/^cache=|^aio=native$/ } @$options), "cache=$mode";
        push @warnings, "$key of VM $vmid uses direct I/O, with which OCFS2 can lose writes that the guest has flushed."
            . " Run this, then shut the VM down and start it: qm set $vmid --$key " . shell_word($safe);
    }
    return @warnings;
}

# The storage interface

sub activate_storage {
    my ($class, $storeid, $scfg, $cache) = @_;
    # pvestatd and the web interface come here too, before every status. Only a task may wait.
    my $seconds = PVE::RESTEnvironment->is_worker() ? $TASK_SECONDS : 0;
    on_volume($storeid, $scfg, $seconds, sub { $class->SUPER::activate_storage($storeid, $scfg, {}); return });
    return;
}

sub activate_volume {
    my ($class, $storeid, $scfg, $volname, @rest) = @_;
    my $result = $class->SUPER::activate_volume($storeid, $scfg, $volname, @rest);
    # A task with warnings still succeeds. Nor may an error on the way to one keep a guest from starting.
    local $@;
    eval { PVE::RESTEnvironment::log_warn($_) for cache_warnings($class, $storeid, $scfg, $volname); 1 }
        or warn "cannot check the cache mode of $storeid:$volname: $@";
    return $result;
}

sub status {
    my ($class, $storeid, $scfg, $cache) = @_;
    return on_volume($storeid, $scfg, 0, sub { $class->SUPER::status($storeid, $scfg, {}) });
}

1;
