# Checks on a real Windows what Wine cannot show. It installs the service and adds a user, so run it only on a
# machine that is thrown away afterwards, elevated, in PowerShell 7.
param([Parameter(Mandatory)] [string] $Program)
$ErrorActionPreference = 'Stop'
$Program = (Resolve-Path $Program).Path
$config = "$env:ProgramData\SerialSpan"
$copy = "$env:ProgramFiles\SerialSpan\serialspan.exe"
$work = $env:RUNNER_TEMP ?? $env:TEMP

function Invoke-Span {
    & $Program @args
    if ($LASTEXITCODE -ne 0) { throw "serialspan $args has ended with $LASTEXITCODE" }
}

Invoke-Span init --name first --start
if (@(Get-NetFirewallRule -DisplayName SerialSpan).Count -ne 2) { throw 'the firewall does not have two rules' }
$gateway = [Net.Sockets.TcpListener]::new([Net.IPAddress]::Loopback, 7100)
$gateway.Start()
Invoke-Span publish tcp://127.0.0.1:7100 --name echo

# A second user, who is no administrator.
$password = ConvertTo-SecureString "Aa1!$(New-Guid)" -AsPlainText -Force
New-LocalUser -Name visitor -Password $password | Out-Null
Add-LocalGroupMember -SID S-1-5-32-545 -Member visitor
$visitor = [pscredential]::new('visitor', $password)

function Assert-Visitor([int] $Code, [string] $Says, [string] $File, [string] $Arguments) {
    $process = Start-Process $File $Arguments -Credential $visitor -LoadUserProfile -WorkingDirectory $env:SystemRoot -PassThru `
        -RedirectStandardOutput "$work\out.txt" -RedirectStandardError "$work\err.txt"
    $null = $process.Handle # without it the exit code is lost
    $process.WaitForExit()
    $said = (Get-Content "$work\out.txt", "$work\err.txt") -join ' '
    if ($process.ExitCode -ne $Code -or $said -notmatch $Says) { throw "$File $Arguments has ended with $($process.ExitCode), want ${Code}: $said" }
}

Assert-Visitor 0 '' $copy 'version'
Assert-Visitor 4 'permission denied' $copy 'status'
Assert-Visitor 4 'administrator' $copy 'service uninstall'
Assert-Visitor 0 'first' cmd.exe "/c type $config\serialspan.yaml"
foreach ($secret in 'cluster.secret', 'serialspan.log', 'state\epoch') {
    Assert-Visitor 1 'denied' cmd.exe "/c type $config\$secret"
}
foreach ($folder in $config, (Split-Path $copy)) {
    Assert-Visitor 1 'denied' cmd.exe "/c mkdir `"$folder\mine`""
}

# With control.group that user may use devices, and still does not govern.
Add-Content "$config\serialspan.yaml" 'control: {group: visitor}'
Invoke-Span service install
Assert-Visitor 0 'echo' $copy 'devices'
Assert-Visitor 0 '7102' $copy 'attach echo --tcp 127.0.0.1:7102'
Assert-Visitor 4 'may not change' $copy 'invite'
Assert-Visitor 4 'may not change' $copy 'unpublish echo'

# The agent refuses a secret that the user can read.
Stop-Service serialspan
icacls "$config\cluster.secret" /grant visitor:R
if ("$(& $Program agent 2>&1)" -notmatch 'others can read it') { throw 'an exposed secret is not refused' }

Invoke-Span service uninstall
if (Get-NetFirewallRule -DisplayName SerialSpan -ErrorAction SilentlyContinue) { throw 'rules are left in the firewall' }
