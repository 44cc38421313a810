//! The demo in a container. The host reaches it through another address than loopback, so its console needs a login.

use config::Properties;
use data_encoding::{BASE64, HEXLOWER};
use host::Host;

use crate::commands::server::container;
use crate::commands::server::container::listeners::{CONSOLE_USER, add_console};

/// Says where the commands of the greeting work.
pub const ENTER: &str = ", with `docker exec CONTAINER` before each command";

/// The login of the console.
#[derive(Clone)]
pub struct Login {
    password: String,
}

impl Login {
    /// Returns the password of the user, or a random one. `None` outside of a container.
    pub fn in_container(host: &Host) -> Option<Login> {
        if !container::is_inside() {
            return None;
        }

        let password = container::console_password().unwrap_or_else(|| {
            let mut bytes = [0; 8];
            host.random.fill(&mut bytes);
            HEXLOWER.encode(&bytes)
        });
        Some(Login { password })
    }

    /// Moves the clients' `port`, the console and the schema registry from the loopback interface to all interfaces.
    pub fn open_to_host(&self, properties: &mut Properties, port: u16) {
        for key in ["listeners", "yeoul.http.listener", "yeoul.registry.listener"] {
            // The second listener is the controller, which stays inside.
            let open = properties.get(key).unwrap_or_default().replacen("127.0.0.1", "", 1);
            properties.set(key, open);
        }
        properties.set("advertised.listeners", format!("PLAINTEXT://127.0.0.1:{port}"));
        properties.set("yeoul.registry.anonymous.enable", "true");
        add_console(properties, &self.password);
    }

    /// Returns the line of the greeting, after a line break.
    pub fn line(&self) -> String {
        format!("\nLogin: user {CONSOLE_USER}, password {}", self.password)
    }

    /// Returns the value of the header `Authorization`.
    pub fn authorization(&self) -> String {
        format!("Basic {}", BASE64.encode(format!("{CONSOLE_USER}:{}", self.password).as_bytes()))
    }
}
