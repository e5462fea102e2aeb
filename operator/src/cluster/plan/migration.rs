//! Maintains the rollout status during the migration from 0.1.0, so that no fallback returns migrated members to it (docs/internals/adr/0046).

use kvfleet_crds::cluster::{KnownImage, Rollout, Template};

use crate::cluster::observe::{
    Observed,
    release_0_1::{self, LEVEL},
};

/// Records images as soon as one member reports, not only when all are ready: a cluster may be hibernated while it is degraded.
pub(super) fn advance(observed: &Observed, desired: &Template, rollout: &mut Rollout) {
    let images = &mut rollout.images;
    let old = release_0_1::reported(observed).filter(|(_, report)| report.predates_feature_levels());
    for image in old.map(|(image, _)| image).chain(release_0_1::inherited_image(observed)) {
        if !images.iter().any(|known| known.image == image) {
            images.push(KnownImage {
                image: image.to_owned(),
                highest_level: LEVEL,
                format: 1,
            });
        }
    }
    if !images.iter().any(|known| known.highest_level == LEVEL) {
        return;
    }
    let newer = || release_0_1::reported(observed).filter(|(_, report)| !report.predates_feature_levels());
    if let Some((image, report)) = newer().next()
        && images.last().is_some_and(|last| last.highest_level == LEVEL)
    {
        images.retain(|known| known.image != image);
        images.push(KnownImage {
            image: image.to_owned(),
            highest_level: report.supported_levels.highest,
            format: report.format,
        });
    }
    if release_0_1::is_image(observed, &desired.image) {
        return;
    }
    // From here on, any pod may have migrated its data, even if it has not reported that yet.
    rollout.last_good.take_if(|good| release_0_1::is_image(observed, &good.image));
    if newer().any(|(image, _)| image == desired.image) {
        rollout.last_good.get_or_insert_with(|| desired.clone());
    }
}

/// Returns the reason why a 0.1.0 image cannot be rolled out, if a newer one has run since.
pub(super) fn rejection(images: &[KnownImage], image: &str) -> Option<String> {
    let newer = &images
        .last()
        .filter(|last| last.highest_level > LEVEL && last.image != image)?
        .image;
    Some(format!(
        "the image {image} is not rolled out: it is kvnode 0.1.0, which cannot open the data that {newer} has migrated. Set spec.image \
         to {newer} or a newer version"
    ))
}

/// Whether the pods of a newer image may still be migrating, which takes time in proportion to their data.
pub(super) fn is_pending(observed: &Observed, images: &[KnownImage], image: &str) -> bool {
    images.last().is_some_and(|last| last.highest_level == LEVEL) && !release_0_1::is_image(observed, image)
}
