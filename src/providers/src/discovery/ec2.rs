//! Finds nodes on EC2 instances with a tag: [`Machines`].

use std::net::IpAddr;
use std::sync::Arc;

use cronclave_net::url::escape;
use serde::Deserialize;
use tokio::sync::OnceCell;

use super::Params;
use crate::aws::{Aws, AwsConfig, Keys};

/// Version of the EC2 API.
const VERSION: &str = "2016-11-15";

/// Number of pages of a list that are requested, with up to a thousand instances each.
const PARTS_MAX: usize = 10;

/// Tag of the instances, and which of their addresses to use.
#[derive(Clone, Debug)]
pub(super) struct Machines {
    config: AwsConfig,
    aws: Arc<OnceCell<Aws>>,
    tag: (String, String),
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Private,
    Public,
    PublicV6,
}

impl Machines {
    pub(super) fn new(mut params: Params) -> Result<Self, String> {
        let kind = match params.take("addr_type").as_deref() {
            None | Some("private_v4") => Kind::Private,
            Some("public_v4") => Kind::Public,
            Some("public_v6") => Kind::PublicV6,
            Some(_) => return Err("addr_type=private_v4, public_v4 or public_v6".to_owned()),
        };
        if params.take("service").is_some_and(|service| service != "ec2") {
            return Err("service=ec2, or no service".to_owned());
        }
        let mut needed =
            |key: &str| params.take(key).ok_or_else(|| format!("an entry that also has {key}=..."));
        let tag = (needed("tag_key")?, needed("tag_value")?);
        let (id, secret) = (params.take("access_key_id"), params.take("secret_access_key"));
        let session = params.take("session_token");
        let keys = match (id, secret) {
            (Some(id), Some(secret)) => Some(Keys { id, secret, session }),
            (None, None) => None,
            _ => return Err("both access_key_id and secret_access_key, or neither".to_owned()),
        };
        let (region, endpoint) = (params.take("region"), params.take("endpoint"));
        params.end()?;
        let config = AwsConfig { region, keys, endpoint };
        Ok(Self { config, aws: Arc::default(), tag, kind })
    }

    /// Returns the addresses of the running instances.
    pub(super) async fn find(&self) -> Result<Vec<IpAddr>, String> {
        let aws = self.aws.get_or_try_init(|| Aws::find(&self.config)).await?;
        let (key, value) = &self.tag;
        let call = format!(
            "Action=DescribeInstances&Version={VERSION}&Filter.1.Name={}&Filter.1.Value.1={}\
             &Filter.2.Name=instance-state-name&Filter.2.Value.1=running",
            escape(&format!("tag:{key}")),
            escape(value)
        );
        let (mut found, mut next) = (Vec::new(), String::new());
        for _ in 0..PARTS_MAX {
            let (status, text) = aws.send("ec2", format!("{call}{next}")).await?;
            if !status.is_success() {
                return Err(refusal(&text).unwrap_or_else(|| format!("AWS returned {status}")));
            }
            let part: Part = quick_xml::de::from_str(&text).map_err(|error| error.to_string())?;
            let instances = part.reservations.item.iter().flat_map(|it| &it.instances.item);
            found.extend(instances.flat_map(|instance| instance.addrs(self.kind)));
            match part.next_token.filter(|token| !token.is_empty()) {
                Some(token) => next = format!("&NextToken={}", escape(&token)),
                None => break,
            }
        }
        match found.is_empty() {
            true => Err(format!("no running instance has the tag {key}={value}")),
            false => Ok(found),
        }
    }
}

/// Returns the reason why AWS rejected a call.
fn refusal(text: &str) -> Option<String> {
    let refusal: Refusal = quick_xml::de::from_str(text).ok()?;
    let Reason { code, message } = refusal.errors.error;
    Some(format!("AWS returned an error: {code}: {message}"))
}

#[derive(Deserialize)]
struct Refusal {
    #[serde(rename = "Errors")]
    errors: Reasons,
}

#[derive(Deserialize)]
struct Reasons {
    #[serde(rename = "Error")]
    error: Reason,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reason {
    code: String,
    #[serde(default)]
    message: String,
}

/// A list in the XML format of the API.
#[derive(Deserialize)]
struct Items<T> {
    #[serde(default = "Vec::new")]
    item: Vec<T>,
}

impl<T> Default for Items<T> {
    fn default() -> Self {
        Self { item: Vec::new() }
    }
}

#[derive(Deserialize)]
struct Part {
    #[serde(rename = "reservationSet", default)]
    reservations: Items<Reservation>,
    #[serde(rename = "nextToken")]
    next_token: Option<String>,
}

#[derive(Deserialize)]
struct Reservation {
    #[serde(rename = "instancesSet", default)]
    instances: Items<Instance>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Instance {
    private_ip_address: Option<String>,
    ip_address: Option<String>,
    #[serde(default)]
    network_interface_set: Items<Interface>,
}

#[derive(Deserialize)]
struct Interface {
    #[serde(rename = "ipv6AddressesSet", default)]
    v6: Items<V6>,
}

#[derive(Deserialize)]
struct V6 {
    #[serde(rename = "ipv6Address")]
    addr: String,
}

impl Instance {
    fn addrs(&self, kind: Kind) -> Vec<IpAddr> {
        let v6 = self.network_interface_set.item.iter().flat_map(|interface| &interface.v6.item);
        let texts: Vec<&String> = match kind {
            Kind::Private => self.private_ip_address.iter().collect(),
            Kind::Public => self.ip_address.iter().collect(),
            Kind::PublicV6 => v6.map(|v6| &v6.addr).collect(),
        };
        texts.into_iter().filter_map(|text| text.parse().ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use serde_json::json;

    use super::*;
    use crate::discovery::Finder;

    /// Returns the text of the first element `name`.
    fn element<'a>(text: &'a str, name: &str) -> &'a str {
        let (_, from) = text.split_once(&format!("<{name}>")).expect("it has such an element");
        from.split_once('<').expect("it ends").0
    }

    fn parse(entry: &str) -> Result<Finder, String> {
        Finder::parse(entry, 8946)
    }

    #[test]
    fn what_cannot_be_meant_is_refused_without_its_values() {
        let refused = |more: &str| {
            let entry = format!("provider=aws tag_key=cron {more}");
            parse(&entry).expect_err(&entry)
        };
        assert!(refused("").contains("tag_value"));
        assert!(refused("tag_value=a addr_type=geheim").contains("private_v4"));
        assert!(refused("tag_value=a access_key_id=geheim").contains("secret_access_key"));
        let unknown = refused("tag_value=a secret_acess_key=geheim");
        assert!(unknown.contains("secret_acess_key") && !unknown.contains("geheim"), "{unknown}");
    }

    #[test]
    fn each_kind_of_address_is_found() {
        let text = "<Answer><reservationSet><item><instancesSet>\
                    <item><privateIpAddress>10.0.0.1</privateIpAddress>\
                    <ipAddress>1.2.3.4</ipAddress>\
                    <networkInterfaceSet><item><ipv6AddressesSet><item><ipv6Address>2001:db8::1\
                    </ipv6Address></item><item><ipv6Address>2001:db8::2</ipv6Address></item>\
                    </ipv6AddressesSet></item></networkInterfaceSet></item>\
                    <item><privateIpAddress>10.0.0.2</privateIpAddress></item>\
                    </instancesSet></item></reservationSet></Answer>";
        let part: Part = quick_xml::de::from_str(text).unwrap();
        let addrs = |kind| -> Vec<String> {
            let all = part.reservations.item.iter().flat_map(|it| &it.instances.item);
            all.flat_map(|instance| instance.addrs(kind)).map(|ip| ip.to_string()).collect()
        };
        assert_eq!(addrs(Kind::Private), ["10.0.0.1", "10.0.0.2"]);
        assert_eq!(addrs(Kind::Public), ["1.2.3.4"]);
        assert_eq!(addrs(Kind::PublicV6), ["2001:db8::1", "2001:db8::2"]);
    }

    /// From the middle of this test on, the server checks signatures and permissions.
    #[tokio::test]
    #[ignore = "needs a server: make test-services"]
    async fn aws_names_the_machines_with_a_tag() {
        let endpoint = std::env::var("CRONCLAVE_TEST_AWS").expect("make test-services names it");
        let keys = |id: &str, secret: &str| {
            Some(Keys { id: id.to_owned(), secret: secret.to_owned(), session: None })
        };
        let config = AwsConfig {
            region: Some("eu-west-1".to_owned()),
            keys: keys("anybody", "anything"),
            endpoint: Some(endpoint.clone()),
        };
        let aws = Aws::find(&config).await.unwrap();
        let ask = async |service: &str, call: String| {
            let (status, text) = aws.send(service, call).await.unwrap();
            assert_eq!(status, StatusCode::OK, "{text}");
            text
        };
        for (count, tag) in [(2, "night ops"), (1, "other")] {
            let call = format!(
                "Action=RunInstances&Version={VERSION}&ImageId=ami-12c6146b&MinCount={count}\
                 &MaxCount={count}&TagSpecification.1.ResourceType=instance\
                 &TagSpecification.1.Tag.1.Key=cron&TagSpecification.1.Tag.1.Value={}",
                escape(tag)
            );
            ask("ec2", call).await;
        }
        let iam = |call: &str| format!("Version=2010-05-08&UserName=cron&Action={call}");
        ask("iam", iam("CreateUser")).await;
        let policy = json!({ "Version": "2012-10-17", "Statement": [
            { "Effect": "Allow", "Action": "ec2:DescribeInstances", "Resource": "*" },
        ] });
        let policy = escape(&policy.to_string());
        ask("iam", iam(&format!("PutUserPolicy&PolicyName=look&PolicyDocument={policy}"))).await;
        let made = ask("iam", iam("CreateAccessKey")).await;
        let (id, secret) = (element(&made, "AccessKeyId"), element(&made, "SecretAccessKey"));
        cronclave_net::tls::install();
        let strict = reqwest::Client::new().post(format!("{endpoint}/moto-api/reset-auth"));
        assert_eq!(strict.body("0").send().await.unwrap().status(), StatusCode::OK);

        let find = async |secret: &str, tag: &str| {
            let entry = format!(
                "provider=aws region=eu-west-1 endpoint={endpoint} tag_key=cron \
                 tag_value=\"{tag}\" access_key_id={id} secret_access_key={secret}"
            );
            parse(&entry).unwrap().addrs().await
        };
        let found = find(secret, "night ops").await.unwrap();
        assert_eq!(found.len(), 2);
        assert!(found.iter().all(|addr| addr.port() == 8946 && addr.is_ipv4()), "{found:?}");
        assert!(find(secret, "nobody").await.unwrap_err().contains("cron=nobody"));
        let refused = find("wrong", "other").await.unwrap_err();
        assert!(refused.contains("AuthFailure"), "{refused}");
        let (status, text) = Aws::find(&AwsConfig { keys: keys(id, secret), ..config })
            .await
            .unwrap()
            .send("ec2", format!("Action=DescribeVolumes&Version={VERSION}"))
            .await
            .unwrap();
        assert_eq!(status, StatusCode::FORBIDDEN);
        assert!(refusal(&text).unwrap().contains("DescribeVolumes"), "{text}");
    }
}
