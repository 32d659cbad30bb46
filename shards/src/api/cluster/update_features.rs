//! UpdateFeatures (key 57), versions 0 to 2. KIP-584, KIP-1022.
//!
//! `chronik.version` is the format level, which can be raised. Each of Kafka's features has only one level.
//! A request for this level succeeds, all others are refused.

use kafka_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use kafka_protocol::messages::update_features_response::{
    UpdatableFeatureResult, UpdateFeaturesResponse,
};
use metadata::{SubmitError, FEATURE_LEVEL, QUEUES_LEVEL};
use net::ErrorCode;

use super::api_versions::{
    queue_feature_level, CHRONIK_VERSION, FIXED_FEATURES, METADATA_VERSION, METADATA_VERSION_MIN,
    QUEUE_FEATURES,
};
use crate::api::admin::Admin;
use crate::api::errors::Refusal;

type Results<'a> = Vec<(&'a FeatureUpdateKey, Result<(), Refusal>)>;

/// Raises the format level if the request asks for that, and responds to the rest as [`handle`] does.
pub(crate) async fn carry_out<A: Admin>(
    admin: &A,
    version: i16,
    request: &UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let mut results = results(admin, request);
    let is_own = |asked: &FeatureUpdateKey| asked.feature.as_str() == CHRONIK_VERSION;
    // From version 2 on, a request takes effect whole or not at all.
    let is_void = version >= 2 && results.iter().any(|(asked, it)| !is_own(asked) && it.is_err());
    if let Some((asked, result)) = results.iter_mut().find(|(asked, _)| is_own(asked)) {
        *result = raise(admin, asked, request.validate_only || is_void).await;
    }
    response(version, results)
}

async fn raise<A: Admin>(
    admin: &A,
    asked: &FeatureUpdateKey,
    only_check: bool,
) -> Result<(), Refusal> {
    let level = u16::try_from(asked.max_version_level);
    let level = level.map_err(|_| invalid(asked, "A level is not negative."))?;
    match admin.raise_format_level(level, only_check).await {
        Err(SubmitError::Refused(error)) => Err(invalid(asked, &format!("Refused: {error}."))),
        raised => Ok(raised?),
    }
}

fn results<'a, A: Admin>(admin: &A, request: &'a UpdateFeaturesRequest) -> Results<'a> {
    let image = admin.image();
    request.feature_updates.iter().map(|asked| (asked, update(asked, &image))).collect()
}

fn response(version: i16, results: Results<'_>) -> UpdateFeaturesResponse {
    let response = UpdateFeaturesResponse::default().with_error_message(None);
    if version >= 2 {
        // One response for all of them: the first refusal.
        return match results.into_iter().find_map(|(_, result)| result.err()) {
            None => response,
            Some(refusal) => {
                response.with_error_code(refusal.code.code()).with_error_message(refusal.text())
            }
        };
    }
    let results = results.into_iter().map(|(asked, result)| {
        let reply = UpdatableFeatureResult::default()
            .with_feature(asked.feature.clone())
            .with_error_message(None);
        match result {
            Ok(()) => reply,
            Err(refusal) => {
                reply.with_error_code(refusal.code.code()).with_error_message(refusal.text())
            }
        }
    });
    response.with_results(results.collect())
}

fn update(asked: &FeatureUpdateKey, image: &metadata::Image) -> Result<(), Refusal> {
    let current = image.feature_level();
    let (feature, level) = (asked.feature.as_str(), asked.max_version_level);
    let refuse = |why: String| Err(invalid(asked, &why));
    if let Some((_, fixed)) = FIXED_FEATURES.into_iter().find(|(name, _)| *name == feature) {
        return if level == fixed {
            Ok(())
        } else {
            refuse(format!("This broker supports only version {fixed}."))
        };
    }
    if let Some((_, max)) = QUEUE_FEATURES.iter().find(|(name, _)| *name == feature) {
        return match level == queue_feature_level(image, *max) {
            true => Ok(()),
            false => refuse(format!(
                "It follows {CHRONIK_VERSION}, and is {max} from level {QUEUES_LEVEL} on."
            )),
        };
    }
    if feature == CHRONIK_VERSION {
        return refuse("Name this feature once.".to_owned());
    }
    if feature != METADATA_VERSION {
        return refuse("This broker does not support this feature.".to_owned());
    }
    if level != current {
        return refuse(format!(
            "This broker supports versions {METADATA_VERSION_MIN}-{FEATURE_LEVEL}, and the cluster \
             is at {current}."
        ));
    }
    Ok(())
}

fn invalid(asked: &FeatureUpdateKey, why: &str) -> Refusal {
    let (feature, level) = (asked.feature.as_str(), asked.max_version_level);
    let message = format!("Invalid update version {level} for feature {feature}. {why}");
    Refusal::new(ErrorCode::InvalidUpdateVersion, message)
}
