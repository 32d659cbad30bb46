//! A command that is given the wrong port says which one it needs, or finds it in the list.

use super::{printed, refusal};
use crate::support::{ports, run, Broker};

#[test]
fn a_command_names_the_port_that_it_needs() {
    let [metrics, registry] = [(); 2].map(|()| ports::reserve().to_string());
    let mut others = vec![["--metrics-port", &metrics]];
    if cfg!(feature = "schema-registry") {
        others.push(["--schema-registry-port", &registry]);
    }
    let broker = Broker::start_with(others.as_flattened());
    let at =
        |list: &str, command: &str| run(&Vec::from_iter(command.split(' ').chain(["-b", list])));
    for [_, port] in others {
        let wrong = format!("http://127.0.0.1:{port}");
        for command in ["backup restore", "link status", "link pause old", "cluster resume 1"] {
            let (_, said) = refusal(at(&wrong, command));
            assert!(said.contains("needs the admin port") && !said.contains("release"), "{said}");
        }
        assert!(refusal(at(&wrong, "topic list")).1.contains("Kafka listener"));
        for command in ["link status", "cluster allow-stop 1 --wait 1m", "topic list"] {
            printed(at(&format!("{wrong},{}", broker.address()), command));
        }
    }
}
