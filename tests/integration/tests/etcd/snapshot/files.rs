//! Snapshots in the forms that backup tools write, and files that must be refused.

use std::io::Write;

use etcd_sync_harness::daemon::{run_command_with, run_program};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::tools;
use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder};

use super::*;

const KEY: &str = "/app/setting";
const VALUE: &str = "a-stored-value";
const SHOW: &str = "show --below /app/ --show-values";

fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

fn tar_header(size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_cksum();
    header
}

fn tar(files: &[&[u8]]) -> Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (index, file) in files.iter().enumerate() {
        archive.append_data(&mut tar_header(file.len() as u64), format!("backup/\u{1b}{index}"), *file)?;
    }
    Ok(archive.into_inner()?)
}

fn zip(files: &[&[u8]]) -> Result<Vec<u8>> {
    let mut archive = rawzip::ZipArchiveWriter::new(Vec::new());
    for (index, file) in files.iter().enumerate() {
        let name = index.to_string();
        let (mut entry, config) =
            archive.new_file(name.as_str()).compression_method(rawzip::CompressionMethod::DEFLATE).start()?;
        let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::default()));
        writer.write_all(file)?;
        let (encoder, descriptor) = writer.finish()?;
        encoder.finish()?;
        entry.finish(descriptor)?;
    }
    Ok(archive.finish()?)
}

async fn start() -> Result<(Site, Vec<u8>)> {
    let site = Site::start().await?;
    site.etcd.put(KEY, VALUE).await?;
    let snapshot = std::fs::read(site.save().await?)?;
    Ok((site, snapshot))
}

#[tokio::test]
async fn packed_snapshots_read_like_bare_ones_and_leave_no_copy() -> Result<()> {
    let (site, snapshot) = start().await?;
    let (front, back) = snapshot.split_at(5000);
    let beside: [&[u8]; 3] = [b"notes", &snapshot[..], &gzip(&tar(&[b"a key"])?)?];
    let temporary = tempfile::tempdir()?;
    for (form, bytes) in [
        ("bare", snapshot.clone()),
        ("gzip in two parts", [gzip(front)?, gzip(back)?].concat()),
        ("zstd in two parts", [zstd::encode_all(front, 1)?, zstd::encode_all(back, 1)?].concat()),
        ("zip", zip(&beside)?),
        ("tar", tar(&beside)?),
        ("tar.gz", gzip(&tar(&beside)?)?),
        ("gzip in tar", tar(&[&gzip(&snapshot)?])?),
    ] {
        let file = site.path("misnamed.json");
        std::fs::write(&file, &bytes)?;
        let environment = [("TMPDIR", &*temporary.path().to_string_lossy())];
        let output = run_command_with(&arguments(&file, SHOW), &environment, WAIT_TIMEOUT).await?;
        ensure!(
            output.stdout == format!("---\nkey: {KEY}\nvalue: {VALUE}\n") && output.code == Some(0),
            "{form}: {output:?}"
        );
        ensure!(std::fs::read(&file)? == bytes && temporary.path().read_dir()?.count() == 0, "{form}");
    }
    Ok(())
}

#[tokio::test]
async fn unusable_files_are_explained_and_nothing_is_written() -> Result<()> {
    let (site, snapshot) = start().await?;
    let revision = site.etcd.delete(KEY).await?;
    let mut flipped = snapshot.clone();
    flipped[snapshot.windows(VALUE.len()).position(|bytes| bytes == VALUE.as_bytes()).unwrap()] ^= 1;
    let mut zeroed = snapshot[..snapshot.len() - 32].to_vec();
    zeroed[200..].fill(0);
    let cut = |bytes: Vec<u8>| bytes[..bytes.len() - 6].to_vec();
    let padding = zstd::encode_all(&vec![0; 1 << 20][..], 1)?.repeat(257);
    let mut long_name = tar::Builder::new(Vec::new());
    long_name.append_data(&mut tar_header(0), "a".repeat(2 << 20), std::io::empty())?;
    for (bytes, explanation) in [
        (long_name.into_inner()?, "limit of 1 MiB"),
        (snapshot[..8192].to_vec(), "it is truncated"),
        (cut(snapshot.clone()), "it is truncated"),
        (cut(gzip(&tar(&[&snapshot])?)?), "may be truncated"),
        (cut(zstd::encode_all(&snapshot[..], 1)?), "may be truncated"),
        (cut(zip(&[&snapshot])?), "may be truncated"),
        (gzip(&flipped)?, "its checksum is wrong"),
        (zeroed, "it is damaged: page"),
        (b"age-encryption.org/v1\n-> X25519".to_vec(), "age --decrypt"),
        (gzip(br#"[{"etcdEvent":{"kv":{}}}]"#)?, "delta snapshot of Gardener"),
        (gzip(&tar(&[b"a key"])?)?, "no etcd database"),
        (tar(&[&snapshot, &snapshot])?, "several databases"),
        (gzip(tar_header(40 << 30).as_bytes())?, "limit of 32 GiB"),
        ([zstd::encode_all(&snapshot[..], 1)?, padding].concat(), "limit of 256 MiB"),
        (Vec::new(), "a regular file with an etcd snapshot"),
    ] {
        std::fs::write(site.path("snapshot"), bytes)?;
        let output = expect(site.live("restore --below /app/ --yes").await?, 2, explanation)?;
        ensure!(!output.stderr.contains('\u{1b}') && !output.contains_text(&VALUE[1..]), "{output:?}");
    }
    ensure!(site.etcd.revision().await? == revision);
    Ok(())
}

#[tokio::test]
async fn members_database_is_read_with_a_warning_once_etcd_has_stopped() -> Result<()> {
    let (site, _) = start().await?;
    let database = site.etcd.data_dir(0).join("member/snap/db");
    expect(offline(&database, SHOW).await?, 2, "a running etcd has it open")?;
    site.etcd.kill_all()?;
    let output = expect(offline(&database, SHOW).await?, 0, VALUE)?;
    ensure!(output.stderr.contains("no checksum") && output.contains_text("lack the last writes"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn snapshot_is_read_from_stdin_a_data_directory_or_despite_its_checksum() -> Result<()> {
    let (site, mut snapshot) = start().await?;
    std::fs::write(site.path("packed"), gzip(&snapshot)?)?;
    for name in ["snapshot", "packed"] {
        let program = tools::etcd_sync()?;
        let script = format!("cat {} | {} rewind {SHOW} --from -", site.path(name).display(), program.display());
        expect(run_program(Path::new("/bin/sh"), &["-c".to_owned(), script], &[], WAIT_TIMEOUT).await?, 0, VALUE)?;
    }
    let url = expect(offline(Path::new("https://user:secret@127.0.0.1/db"), SHOW).await?, 2, "URLs are not read")?;
    ensure!(!url.contains_text("secret"), "{url:?}");
    expect(offline(site.folder.path(), SHOW).await?, 2, "no member/snap/db")?;
    site.etcd.kill_all()?;
    expect(offline(&site.etcd.data_dir(0), SHOW).await?, 0, VALUE)?;

    *snapshot.last_mut().unwrap() ^= 1;
    std::fs::write(site.path("snapshot"), snapshot)?;
    expect(offline(&site.path("snapshot"), SHOW).await?, 2, "--skip-hash-check")?;
    let output = expect(offline(&site.path("snapshot"), &format!("{SHOW} --skip-hash-check")).await?, 0, VALUE)?;
    ensure!(output.stderr.contains("checksum is wrong"), "{output:?}");
    Ok(())
}
